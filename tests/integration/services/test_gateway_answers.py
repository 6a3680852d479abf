"""The gateway gives requests an ID, and asks the live version what the next one misses."""

import pytest

from grampus.errors import InvalidInput
from grampus.gateway.core.visitors.site import Site
from grampus.http_client.connections import Response
from grampus.http_client.problems import raise_problem
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import Service, answer, bearer, gateway

TOKEN = bearer("delay")
INFER = f"POST /v2/models/delay/infer\n{TOKEN}"
#: An answer with the second header can't be passed on without the parser.
FORMS = pytest.mark.parametrize("form", ["Age: 1", "Keep-Alive: timeout=5"])
GOOD, REFUSED = ("200 OK",), ("400 No",)
NAN, EMPTY = ("200 OK", "Grampus-Output: non-finite"), ("200 OK", "Grampus-Output: empty")
ONE, TWO = "Grampus-Filled: 0 1 a", "Grampus-Filled: 0 1 a b"


def says(name, status, *headers):
    async def serve(got, _, writer):
        writer.write(answer(name.encode(), *headers, status=status))

    return Service(name, serve)


async def roll_out(ground, live, following, **changes):
    await ground.add(live, following)
    both = {"workflow": "delay", "repeat": changes.pop("repeat", True)}
    changes = {"share": 99, "compares_answers": True} | changes
    views = [live.view(**both, model=1), following.view(**both, model=2, version=2, **changes)]
    ground.router.replace(views)


def counts_of(ground, version):
    counts = ground.router.endpoints.counts()
    return next(each for each in counts if (each.service, each.version) == ("delay", version))


@FORMS
@pytest.mark.parametrize(
    ("live", "following", "changes", "answered_by", "counts"),
    [
        (GOOD, GOOD, {}, b"next", {"good": 1}),
        (GOOD, REFUSED, {}, b"live", {"invalid": 1, "missed": 1}),
        (GOOD, NAN, {}, b"live", {"non_finite": 1, "missed": 1}),
        (GOOD, EMPTY, {}, b"live", {"empty": 1, "missed": 1}),
        (EMPTY, REFUSED, {}, b"live", {"invalid": 1, "missed": 1}),
        (EMPTY, EMPTY, {}, b"live", {"empty": 1}),
        ((*GOOD, ONE), (*EMPTY, ONE), {}, b"live", {"empty": 1}),
        ((*EMPTY, TWO), (*EMPTY, ONE), {}, b"live", {"empty": 1, "missed": 1}),
        (NAN, REFUSED, {}, b"live", {"invalid": 1}),
        (REFUSED, REFUSED, {}, b"live", {"invalid": 1}),
        (GOOD, ("429 Busy",), {}, b"next", {}),
        (GOOD, ("404 No", "Grampus-Pinned: yes"), {}, b"live", {}),
        (GOOD, REFUSED, {"repeat": False}, b"next", {"invalid": 1}),
        (GOOD, NAN, {"compares_answers": False}, b"next", {"non_finite": 1}),
    ],
)
def test_what_counts_as_a_miss(form, live, following, changes, answered_by, counts):
    @looped
    async def test():
        async with gateway() as ground:
            services = says("live", *live, form), says("next", *following, form)
            await roll_out(ground, *services, **changes)
            assert (await ground.ask(INFER, b"abc")).body == answered_by
            for version, expected in ((1, {}), (2, counts)):
                found = counts_of(ground, version)._asdict()
                names = "good", "empty", "non_finite", "invalid", "missed"
                assert {name: found[name] for name in names if found[name]} == expected
            assert found["filled"] == ({0: 1, 1: 1, 10: 1} if ONE in following else {})

    test()


@looped
async def test_a_held_version_gets_only_the_requests_that_name_it():
    async with gateway() as ground:
        await roll_out(ground, says("live", *GOOD), says("next", "500 No"), is_held=True)
        assert (await ground.ask(INFER, b"abc")).body == b"live"
        by_version = INFER.replace("/infer", "/versions/2/infer")
        for request in (f"{INFER}\nGrampus-Revision: 2", by_version):
            assert (await ground.ask(request, b"abc")).body == b"next"
        preflight = f"{INFER}\nGrampus-Revision: 2\nGrampus-Preflight: true"
        assert (await ground.ask(preflight, b"abc")).status == 500
        counts = counts_of(ground, 2)
        assert (counts.requests, counts.pinned, counts.pinned_failed) == (2, 2, 2)
        assert (await ground.ask(f"{INFER}\nGrampus-Revision: 3", b"abc")).status == 503
        assert (await ground.ask(f"{INFER}\nGrampus-Revision: new", b"abc")).status == 400


@looped
async def test_answers_to_callers_who_name_a_version_are_counted_apart():
    async with gateway() as ground:
        await roll_out(ground, says("live", *NAN), says("next", *NAN), is_held=True)
        first, second = (INFER.replace("/infer", f"/versions/{n}/infer") for n in (1, 2))
        for request in (first, second, f"{first}\nGrampus-Revision: 1"):
            await ground.ask(request, b"abc")
        live = counts_of(ground, 1)
        assert (live.non_finite, live.named) == (0, {0: 0, 1: 0, 2: 2, 3: 0})
        assert counts_of(ground, 2).named == {}


@FORMS
def test_every_answer_has_the_id_of_its_request(form):
    @looped
    async def test():
        async with gateway() as ground:
            own = says("own", *GOOD, "x-request-id: its-own")
            await ground.add(service := says("delay", *GOOD, form), own)
            page = f"GET /services/delay/\n{TOKEN}"
            ids = [(await ground.ask(page)).headers["x-request-id"] for _ in range(3)]
            assert len(set(ids)) == 3
            assert [each.headers["x-request-id"] for each in service.requests] == ids
            for request in (page, "GET /services/delay/"):
                got = await ground.ask(f"{request}\nX-Request-ID: order 17")
                assert got.headers["x-request-id"] == "order 17"
            got = await ground.ask(f"GET /services/own/\n{bearer('own')}")
            assert got.headers["x-request-id"] == "its-own"

    test()


@looped
async def test_a_client_of_the_api_is_told_that_it_has_the_wrong_port():
    async with gateway() as ground:
        await ground.add(Service("delay"))
        assert (await ground.ask(f"GET /services/delay/api/v1/runs\n{TOKEN}")).status == 200
        for is_workbench, purpose in (False, "services"), (True, "the Workbench"):
            ground.set_site(Site(is_workbench=is_workbench))
            for request in ("GET /api/v1/kv/a", f"POST /api/v1/runs\n{TOKEN}"):
                got = await ground.ask(request)
                with pytest.raises(InvalidInput, match=f"port is for {purpose}.*--server"):
                    raise_problem(Response(got.status, {}, got.body))
