"""The checkers accept valid histories and reject invalid ones: python3 -m unittest nemesis.test_checkers"""

from dataclasses import replace
from itertools import permutations
from math import inf
from random import Random
from unittest import TestCase

from . import jobs, locks, map, tasks
from .faults import SHAPES, broken_links
from .linearizability import ABSENT, Access, first_impossible
from .locks import Tenure
from .map import Change


def is_linearizable(history: list[Access]) -> bool:
    """Tries every order. An unanswered operation that does not fit its place has no effect."""
    for order in permutations(history):
        value = ABSENT
        for at, access in enumerate(order):
            fits = access.expects in (None, value)
            if any(later.end < access.start for later in order[at:]) or (not fits and access.end < inf):
                break
            value = access.writes if fits and access.writes else value
        else:
            return True
    return False


class Checkers(TestCase):
    def test_the_search_agrees_with_trying_every_order(self) -> None:
        random, verdicts = Random(1), []
        for _ in range(1500):
            history: list[Access] = []
            for number in range(5):
                start, writes = random.uniform(0, 10), random.choice([None, ABSENT, f"v{number}", f"v{number}"])
                end = inf if writes and random.random() < 0.3 else start + random.uniform(0, 4)
                # As in a run, deletes have no condition, and clients expect only values that were answered.
                known = [ABSENT, *(it.writes for it in history if it.writes and (it.end < inf or end < inf))]
                has_condition = writes is None or (writes != ABSENT and random.random() < 0.5)
                history.append(Access(start, end, random.choice(known) if has_condition else None, writes))
            verdicts.append(is_linearizable(history))
            self.assertEqual(first_impossible(history) is None, verdicts[-1], history)
        self.assertGreater(min(verdicts.count(True), verdicts.count(False)), 300)

    def test_each_broken_promise_of_a_lock_is_named(self) -> None:
        first = Tenure(token=5, since=10, until=20, stopped=22, asked=3)
        for second, expected in [
            (Tenure(6, 22, 30, 30), []),
            (Tenure(6, 19, 30, 30), ["two-holders"]),
            (Tenure(6, 21, 30, 30), ["no-time-to-stop"]),
            (Tenure(5, 22, 30, 30), ["token"]),
            (Tenure(6, 22, 30, 30, asked=1, queued=2), ["order"]),
        ]:
            self.assertEqual([kind for kind, _ in locks.violations([second, first])], expected)

    def test_a_result_must_come_from_a_run_of_its_task(self) -> None:
        self.assertTrue(tasks.is_right("task1", ["a", "b"], ("done", tasks.result_of("task1", "b"))))
        self.assertTrue(tasks.is_right("once1", [], ("lost", "")))
        for outcome in [("done", tasks.result_of("task2", "a")), ("lost", ""), ("waiting", ""), tasks.NOT_FOUND]:
            self.assertFalse(tasks.is_right("task1", ["a"], outcome))

    def test_a_task_of_the_backlog_is_excused_only_by_its_own_interrupted_run(self) -> None:
        run = jobs.Run("n1", at=10)
        aborted = replace(run, is_interrupted=True)
        done = jobs.History(jobs.Kind("t", lasts=1, delay=5, retries=0), 0, at=0, runs=[run], outcome="done")
        lost = replace(done, runs=[aborted], outcome="lost")
        for task, expected in [
            (done, []),
            (lost, []),
            (replace(lost, runs=[]), ["ends-lost"]),
            (replace(lost, kind=jobs.ENDLESS), ["ends-lost"]),
            (replace(lost, ends={"n2": ["done"]}), ["done-changes"]),
            (replace(done, ends={"n2": ["failed", "done"]}), ["wrong-end-shown"]),
            (replace(done, cancelled_at=9, outcome="cancelled"), ["cancelled-starts"]),
            (replace(done, at=6), ["starts-early"]),
            (replace(done, runs=[aborted, run]), ["starts-twice"]),
        ]:
            self.assertEqual(list(jobs.violations(task)), expected, task)

    def test_the_map_must_follow_from_its_changes(self) -> None:
        none, a, b = map.NOTHING, frozenset("a"), frozenset("b")
        cases: list[tuple[str, int | map.Values, list[Change], int | map.Values, int | map.Values]] = [
            # The kind, the old content, the changes, a right and a wrong new content.
            ("counter", 1, [Change(True, amount=2), Change(False, amount=5)], 8, 1),
            ("counter", 1, [Change(True, amount=2)], 3, 5),
            ("set", a, [Change(True, adds="b")], a | b, a),
            ("set", a | b, [Change(False, removes=a)], b, a),
            ("single", a, [], a, none),
            ("single", a, [Change(True, removes=a)], none, a),
            ("single", none, [], none, a),
            ("register", none, [Change(True, "a", start=1, end=2), Change(True, "b", start=3, end=4)], b, a),
            ("register", a, [Change(False, "b", a)], b, none),
        ]
        for kind, old, changes, right, wrong in cases:
            key = f"map/{kind}/1"
            self.assertEqual(map.problems({key: old}, {key: changes}, {key: right}), [])
            self.assertNotEqual(map.problems({key: old}, {key: changes}, {key: wrong}), [], (kind, changes))

    def test_each_partition_breaks_some_links_but_not_all(self) -> None:
        for shape in SHAPES:
            for size in (5, 6, 7):
                self.assertIn(len(broken_links(shape, size, Random(1))), range(1, size * (size - 1)), shape)
