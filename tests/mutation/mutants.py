"""Finds the lines to mutate, and lets mutmut change them."""

import ast
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import libcst
from mutmut.mutation.file_mutation import Mutation, MutationVisitor
from mutmut.mutation.mutators import mutation_operators
from mutmut.mutation.pragma_handling import get_ignored_lines


@dataclass(frozen=True)
class Mutant:
    path: Path
    module: libcst.Module
    mutation: Mutation

    @property
    def line(self):
        return self.mutation.source_span.start_line

    def source(self):
        return self.module.deep_replace(self.mutation.original_node, self.mutation.mutated_node).code

    def statement_lines(self):
        """Returns the lines of the changed statement. Coverage may record it at any of them."""
        statements = (node for node in ast.walk(ast.parse(self.module.code)) if isinstance(node, ast.stmt))
        spans = (range(node.lineno, node.end_lineno + 1) for node in statements)
        return min((span for span in spans if self.line in span), key=len)


def changed_lines(path, commit):
    """Returns the lines of the working tree's file that are new since the commit."""
    diff = subprocess.check_output(["git", "diff", "--no-color", "--no-ext-diff", "--unified=0", commit, "--", path], text=True)
    lines = set()
    for first, count in re.findall(r"^@@ \S+ \+(\d+),?(\d*) @@", diff, re.MULTILINE):
        lines.update(range(int(first), int(first) + int(count or 1)))
    return lines


def drop_statement(node):
    """Drops a call, a deletion, or an assignment to an attribute or item. mutmut has no such operator."""
    match node:
        case libcst.Expr(value=libcst.Call() | libcst.Await()) | libcst.AugAssign() | libcst.Del() | libcst.Raise():
            yield libcst.Pass()
        case libcst.Assign(targets=[libcst.AssignTarget(target=libcst.Attribute() | libcst.Subscript())]):
            yield libcst.Pass()


class EveryFunction(MutationVisitor):
    """Also mutates properties and other decorated functions, which only mutmut's own runner cannot handle."""

    def on_visit(self, node):
        return isinstance(node, libcst.FunctionDef) or super().on_visit(node)


def mutants_of(path, commit=None):
    """Returns the mutants of a file's functions; with a commit, only those in changed lines."""
    lines = changed_lines(path, commit) if commit else None
    if commit and not lines:
        return []
    source = path.read_text()
    wrapper = libcst.MetadataWrapper(libcst.parse_module(source))
    operators = [*mutation_operators, (libcst.BaseSmallStatement, "statement", drop_statement)]
    visitor = EveryFunction(operators, get_ignored_lines(str(path), source, wrapper), lines)
    module = wrapper.visit(visitor)
    return [
        Mutant(path, module, mutation)
        for mutation in visitor.mutations
        if mutation.source_span and isinstance(mutation.contained_by_top_level_function, libcst.FunctionDef)
    ]
