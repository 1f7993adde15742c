"""An output that hangs loses its own oldest lines, and holds up nothing else."""

import os
import threading

from rostra.common.telemetry.log_queue import LogQueue, Sink, StreamSink, Writer


class Gate(Sink):
    def __init__(self):
        self.lines = []
        self.entered = threading.Event()
        self.opened = threading.Event()

    def write(self, level, lines):
        self.entered.set()
        self.opened.wait()
        self.lines += lines.splitlines()


def writer_to(sink, queue):
    queue.has_threads = True
    return Writer("test", sink, lambda lost: b"lost %d\n" % lost, queue)


def test_only_the_output_that_is_furthest_behind_loses_lines_and_is_notified():
    queue, stuck, slow = LogQueue(max_bytes=5000), Gate(), Gate()
    writers = [writer_to(sink, queue) for sink in (stuck, slow)]
    writers[0].put(0, b"first\n")
    assert stuck.entered.wait(10)
    for writer, count in zip(writers, (1000, 10), strict=True):
        for number in range(count):
            writer.put(0, b"%d\n" % number)
    assert sum(writer.size for writer in writers) <= 5000
    assert not queue.flush(0.01)
    stuck.opened.set()
    slow.opened.set()
    assert queue.flush(10)
    _, notice, *kept = stuck.lines
    assert list(map(int, kept)) == list(range(int(notice.removeprefix(b"lost ")), 1000))
    assert list(map(int, slow.lines)) == list(range(10))


def test_lines_stay_whole_and_in_order_when_a_pipe_fills():
    reading, writing = os.pipe()
    queue, lines = LogQueue(), [b"%d" % number * 25_000 + b"\n" for number in range(10)]
    with open(reading, "rb") as reader, open(writing, "w") as stream:
        writer = writer_to(StreamSink(stream), queue)
        for line in lines:
            writer.put(0, line)
        assert [reader.readline() for _ in lines] == lines
        assert queue.flush(10)
