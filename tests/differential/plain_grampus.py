"""Grampus as plain Python: the reference for what a workflow means. Shares no code with it."""

import copy

#: The name and result of each call.
calls = []


class Task:
    def __init__(self, function, when=True):
        self.function, self.when = function, when

    def __call__(self, *args, **kwargs):
        if not self.when:
            return None
        result = self.function(*copy.deepcopy(args), **copy.deepcopy(kwargs))
        calls.append((self.function.__name__, result))
        return result

    def options(self, when=True, after=None, cleanup=None):
        return Task(self.function, when)

    def map(self, *args, **kwargs):
        items = args[0] if args else kwargs.pop(self.function.__code__.co_varnames[0])
        return [self(item, *args[1:], **kwargs) for item in items]


task = Task


def workflow(function):
    return function
