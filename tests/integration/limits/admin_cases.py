"""Cases for the cluster, its settings and its users."""

from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from grampus.auth.node_token import NodeToken
from tests.integration.limits import samples
from tests.integration.limits.stand_ins import returning

PASSWORD = "a long and unusual phrase"


async def cluster(api):
    for operation in (
        "isAlive", "isReady", "getOpenAPI", "getHealth", "getCluster", "beginCheck", "listTokens",
        "getSnapshot", "getDiagnostics", "getExpiry", "renewAuthority", "getStorage",
        "saveSnapshotToBucket", "getUpkeep", "beginBackup", "beginScrub", "checkFiles",
    ):  # fmt: skip
        await api.check(operation)
    await api.check("changeMember", name="n1", action="transfer")
    await api.check("getCheck", index=1)
    await api.check("makeToken", {})
    await api.check("revokeToken", id="t")
    await api.check("setSnapshotAge", {"max_age": 86_400_000})
    await api.call("setStorage", {"url": "file:///bucket"})
    await api.call("unsetStorage")
    for operation in ("drainWorker", "undrainWorker", "removeWorker"):
        await api.check(operation, name="worker1")
    with patch.object(NodeToken, "can_renew", True):
        await api.check("renewNodeToken", {"dry_run": True})


async def sharing(api):
    await api.check("setPool", {"places": 100_000}, name="p")
    await api.check("getPool", name="p")
    await api.check("deletePool", name="p")
    await api.check("getIsolation")
    for mode in ("on", "off"):
        await api.check("setIsolation", {"mode": mode})
    await api.check("setQuota", {"slots": 2}, pattern="z*")
    await api.check("deleteQuota", pattern="q1_*")
    await api.call("reserveGroups", {"groups": ["hr"], "patterns": [f"hr{n}_*" for n in range(20)]})
    await api.check("listReservations")
    await api.call("unreserveGroups", group="hr")


async def alerts(api):
    rule = await api.call("addAlertRule", {"on": ["late"], "to": "c"})
    await api.check("listAlertRules")
    await api.check("removeAlertRule", id=rule["id"])
    await api.check("muteAlerts", {"workflows": "*", "seconds": 1})
    await api.check("listMutes")
    sent = await api.call("sendTest", {"to": "c"})
    await api.check("listNotifications", limit=1000)
    await api.check("getNotification", id=sent["id"])


async def secrets(api):
    await api.check("putSecret", {"value": "y" * 32_768}, name="s")
    await api.check("allowSecret", {"name": "s", "workflows": ["*"]})
    await api.check("putVariable", {"value": "y" * 131_000}, name="v")
    webhook = {"kind": "webhook", "fields": {"url": "http://127.0.0.1:22999/"}}
    await api.call("putConnection", webhook, name="new", query={"workflows": "*"})
    for operation in ("listSecrets", "listConnections", "listVariables", "recordBackupKey"):
        await api.check(operation)
    await api.check("unlockSecrets", await api.call("getBackupKey"))
    await api.check("getSecret", name="s")
    await api.check("getVariable", name="v")
    await api.check("getConnection", name="new")
    await api.check("deleteSecret", name="s")
    await api.check("deleteVariable", name="v")
    await api.check("deleteConnection", name="new")


async def users(api):
    for operation in ("listUsers", "listApiTokens", "getMe", "getLoginMethods"):
        await api.check(operation)
    await api.check("listAudit", limit=1000)
    await api.check("listAudit", target="absent*")
    await api.call("addUser", {"name": "anna"})
    await api.call("grantRole", {"who": "anna", "role": "author"})
    token = await api.call("createApiToken", {"name": "t", "user": "anna"})
    await api.check("listKeys", limit=1000, bearer=token["token"])
    await api.check("listNotes", deleted=True, bearer=token["token"])
    await api.check("revokeApiToken", token=token["id"])
    await api.check("revokeRole", who="anna")
    for operation in ("getUser", "disableUser", "enableUser"):
        await api.check(operation, name="anna")


async def logins(api):
    invitation = {"invitation": (await api.call("inviteUser", name="u"))["invitation"]}
    await api.check("checkInvitation", invitation)
    await api.call("login", invitation | {"password": PASSWORD})
    login = (await api.call("login", {"user": "u", "password": PASSWORD, "cli": True}))["login"]
    await api.check("createLoginCode", {}, bearer=login)
    await api.check("changePassword", {"old": PASSWORD, "password": f"{PASSWORD}!"}, bearer=login)
    await api.check("logout", bearer=login)
    provider = SimpleNamespace(login_page=returning("http://localhost/login"))
    api.node.app.state.shared.sso.provider = returning(provider)
    await api.check("startSingleSignOn", {"page": "http://localhost:8470/"})


async def mistakes(api):
    """Explaining what is wrong with a request must not take long either."""
    refuse = partial(api.check, is_refused=True)
    await refuse("setPool", {f"f{n}": 1 for n in range(90_000)}, name="p")
    await refuse("addAlertRule", {"on": ["late"], "tags": [1] * 500_000})
    await refuse("addAlertRule", {"on": ["late"], "tags": [" "] * 250_000})
    await refuse("startRun", {"workflow": "small", "params": {"p": samples.values(2**20)}})
    await refuse("startRun", {"workflow": "small", "params": {f"f{n}": 1 for n in range(90_000)}})
    await refuse("addModelVersion", {"manifest": samples.manifest(70_000)}, model="m")
    await refuse("getModel", model="absent")
    await refuse("listRuns", query={f"f{n}": 1 for n in range(7000)})


CASES = (mistakes, cluster, sharing, alerts, secrets, users, logins)
