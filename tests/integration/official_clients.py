"""official_clients.py GATEWAY TOKEN KIND: calls a service with OpenAI's or Cohere's client."""

import sys

URL, TOKEN, KIND = sys.argv[1:]


def error_of(call, **arguments):
    try:
        call(**arguments)
    except Exception as error:
        return str(error)
    return ""


def openai_client(base):
    from openai import OpenAI

    return OpenAI(base_url=URL + base, api_key=TOKEN, max_retries=0)


def chat():
    asked = {"model": "delay", "messages": [{"role": "user", "content": "a b"}]}
    for client in map(openai_client, ("/v1", "/services/delay/v1")):
        assert list(client.models.list()) == [client.models.retrieve("delay")]
        assert client.chat.completions.create(**asked).choices[0].message.content == "a b"
        chunks = client.chat.completions.create(**asked, stream=True)
        assert "".join(each.choices[0].delta.content or "" for each in chunks) == "a b "
        assert "/v1/chat/completions" in error_of(client.responses.create, model="delay", input="a")
    for client in map(openai_client, ("", "/v2", "/api/v1", "/services/delay")):
        said = error_of(client.chat.completions.create, **asked)
        assert f"{URL}/v1" in said, said
    assert "grampus service token" in error_of(openai_client("/services/other/v1").models.list)


def embeddings():
    for client in map(openai_client, ("/v1", "/services/delay/v1")):
        for options in ({}, {"encoding_format": "float"}):
            answer = client.embeddings.create(model="delay", input=["a", "a b"], **options)
            assert [each.embedding for each in answer.data] == [[3, 4, 1], [3, 4, 2]]


def rerank():
    import cohere

    asked = {"model": "delay", "query": "q", "documents": ["1 b c 5", "2"]}
    for url in (URL, f"{URL}/services/delay"):
        old, new = cohere.Client(TOKEN, base_url=url), cohere.ClientV2(TOKEN, base_url=url)
        for options in ({}, {"max_tokens_per_doc": 4000, "top_n": None}):
            answer = new.rerank(**asked, **options)
            assert [each.index for each in answer.results] == [1, 0]
            assert "[0]" in answer.meta.warnings[0]
        assert old.rerank(**asked, max_chunks_per_doc=10).results[0].relevance_score == 5
        (found,) = old.rerank(**asked | {"documents": [{"id": "x", "text": "3"}]}).results
        assert (found.document.id, found.document.text) == ("x", "3")
    for kind in (cohere.Client, cohere.ClientV2):
        assert f"client {URL} " in error_of(kind(TOKEN, base_url=f"{URL}/v1").rerank, **asked)


globals()[KIND]()
