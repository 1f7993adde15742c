"""A view: its order, its size, and the content that it shares with others."""

from rostra.common.model.catalog import NO_SEGMENT, Node
from rostra.common.model.keys import KeyValue
from rostra.common.model.topics import NODES, Entry, weight
from rostra.views.view import View, size_of


def node(name: str, index: int = 1) -> Entry:
    return Entry(name, index, Node(name, "10.0.0.1", meta=NO_SEGMENT))


def loaded(*names: str) -> View:
    view = View(NODES)
    view.load("log", 1, map(node, names))
    return view


def sharing(view: View) -> View:
    other = View(NODES)
    other.load_from(view)
    return other


def keys(view: View) -> str:
    return "".join(entry.key for entry in view.entries())


def test_order_and_size_follow_the_changes() -> None:
    view = loaded("d", "b")
    frozen, large = view.frozen(), Entry("b", 2, KeyValue(b"b", bytes(100_000)))
    view.apply(2, [node("c"), node("a"), Entry("d", 2, None), Entry("x", 2, None), large])
    assert (keys(view), keys(frozen)) == ("abc", "bd")
    assert view.size == sum(map(weight, view.entries())) > 100_000


def test_shared_content_is_rendered_and_counted_once() -> None:
    rendered: list[str] = []

    def render(entry: Entry) -> None:
        rendered.append(entry.key)

    first = loaded("a")
    second = sharing(first)
    first.apply(2, [node("b")], [second])
    for view in (first, second):
        view.fragments(render)
    assert (rendered, second.index) == (["a", "b"], 2)
    assert size_of([first, second]) == first.size


def test_a_view_gets_no_change_that_is_for_others() -> None:
    first = loaded("a")
    second, third = sharing(first), sharing(first)
    first.apply(2, [node("b")], [second])
    second.apply(3, [node("c")])
    third.drop()
    assert [keys(view) for view in (first, second, third)] == ["ab", "abc", ""]


def test_views_that_get_a_change_together_share_their_content_again() -> None:
    first, second = loaded("a"), loaded("a")
    first.apply(2, [node("b")], [second])
    assert (keys(second), size_of([first, second])) == ("ab", first.size)
