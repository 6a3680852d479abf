"""Compares the chat engine's batch with `generate`, on tiny models with random weights."""

import os
import queue
import traceback
from types import SimpleNamespace

import torch
import transformers

from grampus.serving.openai import batch_rules, engine_batch

SMALL = {"hidden_size": 16, "num_hidden_layers": 2, "num_attention_heads": 2, "head_dim": 8}
SMALL |= {"num_key_value_heads": 1, "intermediate_size": 16, "vocab_size": 300}
SMALL |= {"initializer_range": 0.5, "eos_token_id": 1}


def check(config):
    model = transformers.AutoModelForCausalLM.from_config(config).eval()
    model.generation_config.update(repetition_penalty=1.3, suppress_tokens=[1])
    results, streamed = queue.Queue(), {}

    def receive(numbers, tokens, finished):
        for number, token in zip(numbers, tokens, strict=True):
            streamed.setdefault(number, []).append(token)
        for number, result in finished:
            results.put((number, streamed.pop(number, result)))

    def ask(*chats):
        for number, (prompt, options) in enumerate(chats):
            options = {"seed": batch_rules.make_up_seed(), "max_new_tokens": 14} | options
            runner.generate(number, {"input_ids": prompt}, options, number % 2 == 1)
        return [result for _, result in sorted(results.get(timeout=120) for _ in chats)]

    def alone(prompt, options):
        options = {"max_new_tokens": 14} | options
        torch.manual_seed(options.pop("seed", 0))
        return model.generate(prompt, **options)[0, prompt.shape[1] :].tolist()

    words = SimpleNamespace(decode=lambda tokens: "".join(f"<{each}>" for each in tokens))
    runner = engine_batch.BatchRunner(model, words, receive)
    short = torch.randint(2, 300, (1, 9))
    sampled = {"do_sample": True, "temperature": 1.5, "top_p": 0.9}
    chats = [
        (short, {}),
        (short, {"sequence_bias": {(17,): 4.0}}),
        (short, sampled | {"seed": 7}),
        (short, sampled | {"seed": batch_rules.MAX_SEED + 7}),
        # These exceed the cache together, and some of them outgrow the batch.
        *((torch.randint(2, 300, (1, size)), {}) for size in (250, 251, 500, 501, 760, 761, 800)),
    ]
    wanted = [alone(*each) for each in chats]
    for number, found in enumerate(ask(*chats)):
        assert found == wanted[number], (number, found, wanted[number])
    stop = {"stop_strings": [words.decode(wanted[0][2:4])]}
    stopped, one, other = ask((short, stop), (short, sampled), (short, sampled))
    assert stopped in ([*wanted[0][:size], 1] for size in (2, 3, 4))
    assert one != other
    bias, good, unknown = ask(
        (short, {"sequence_bias": {(300,): 1.0}}), chats[0], (short + 300, {})
    )
    assert (type(bias), good, type(unknown)) == (ValueError, wanted[0], RuntimeError)


if __name__ == "__main__":
    torch.manual_seed(0)
    engine_batch.CACHE_TOKENS, batch_rules.MAX_CHAT_TOKENS = 1024, 768
    try:
        check(transformers.LlamaConfig(**SMALL))
        kinds = ["sliding_attention", "full_attention"]
        check(transformers.Gemma3TextConfig(**SMALL, sliding_window=64, layer_types=kinds))
    except Exception:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)  # The batch's thread never ends.
