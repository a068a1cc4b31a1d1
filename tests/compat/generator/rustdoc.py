"""Reads the rustdoc JSON of a workspace, and finds the paths by which users reach each item."""

import json
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FORMAT_VERSION = 57

Json = dict[str, Any]


class GeneratorError(Exception):
    """The generator must be extended before it can describe this release."""


def tagged(value: Json | str) -> tuple[str, Any]:
    """Returns the variant and the content of a serialised Rust enum."""
    if isinstance(value, str):
        return value, None
    return next(iter(value.items()))


@dataclass(frozen=True)
class Definition:
    """Identifies an item across crates, each of which numbers the items differently."""

    path: tuple[str, ...]
    kind: str


class Crate:
    """The rustdoc of one crate."""

    def __init__(self, file: Path) -> None:
        self.json: Json = json.loads(file.read_text())
        version = self.json["format_version"]
        if version != FORMAT_VERSION:
            raise GeneratorError(
                f"{file} has format {version}, and the generator reads {FORMAT_VERSION}: "
                "use Rust 1.95, or adapt the generator"
            )
        self.root = self.item(self.json["root"])

    def item(self, number: int) -> "Item":
        return Item(self, self.json["index"][str(number)])

    def items(self, numbers: list[int | None]) -> list["Item"]:
        """Returns those of the items that are not private."""
        index = self.json["index"]
        return [Item(self, index[str(n)]) for n in numbers if str(n) in index]

    def definition(self, number: int) -> Definition | None:
        """Returns `None` for a private item."""
        summary = self.json["paths"].get(str(number))
        return Definition(tuple(summary["path"]), summary["kind"]) if summary else None


@dataclass(frozen=True, eq=False)
class Item:
    """An item, with the crate to which its numbers refer."""

    crate: Crate
    json: Json

    @property
    def name(self) -> str:
        return self.json["name"]

    @property
    def kind(self) -> str:
        return tagged(self.json["inner"])[0]

    @property
    def inner(self) -> Json:
        return tagged(self.json["inner"])[1]

    @property
    def is_non_exhaustive(self) -> bool:
        return "non_exhaustive" in self.json["attrs"]

    @property
    def is_hidden(self) -> bool:
        return {"other": "#[doc(hidden)]"} in self.json["attrs"]

    @property
    def is_in_compat(self) -> bool:
        span = self.json["span"]
        return bool(span) and "compat" in Path(span["filename"]).with_suffix("").parts


# For each name and its definition, the declaration or the imports that export it.
Exports = dict[tuple[str, Definition], list[Item]]


class Workspace:
    """The documented crates, and what the promised ones export."""

    def __init__(self, files: list[Path], promised: list[str], recorded: set[str]) -> None:
        self._recorded = recorded
        self._internal: set[str] = set()
        crates = [Crate(file) for file in files]
        self.crates = {crate.root.name: crate for crate in crates}
        self.items: dict[Definition, Item] = {}
        for crate in crates:
            for content in crate.json["index"].values():
                definition = crate.definition(content["id"])
                if definition and content["crate_id"] == 0:
                    self.items[definition] = Item(crate, content)
        self.paths: dict[Definition, list[str]] = defaultdict(list)
        for name in promised:
            self._add_paths(name, [self.crates[name].root])
        for definition, paths in self.paths.items():
            paths.sort(key=lambda path: _preference(definition, path))
            # One documented path is enough to promise the members of an item.
            if not self._internal.issuperset(paths):
                self._internal.difference_update(paths)

    def promises(self, owner: str, subject: str, *items: Item) -> bool:
        """Returns whether to record a part of a module, type or trait, which the items declare."""
        return subject in self._recorded or not self._is_internal(owner, *items)

    def _is_internal(self, owner: str, *items: Item) -> bool:
        is_hidden = owner in self._internal or any(item.is_hidden for item in items)
        return is_hidden and not any(item.is_in_compat for item in items)

    def impls(self) -> Iterator[Item]:
        """Returns the impls of all crates, without rustdoc's copies of blanket impls."""
        for crate in self.crates.values():
            for content in crate.json["index"].values():
                item = Item(crate, content)
                is_own_impl = item.kind == "impl" and content["crate_id"] == 0
                if is_own_impl and not item.inner["blanket_impl"]:
                    yield item

    def _add_paths(self, prefix: str, modules: list[Item]) -> None:
        """Adds what the last of the nested modules exports."""
        for (name, definition), declarations in self._exports(modules[-1], []).items():
            path = f"{prefix}::{name}"
            item = self.items.get(definition)
            if item:
                declarations.append(item)
            if not self.promises(prefix, path, *declarations):
                continue
            if self._is_internal(prefix, *declarations):
                self._internal.add(path)
            self.paths[definition].append(path)
            if item and item.kind == "module" and item not in modules:
                self._add_paths(path, [*modules, item])

    def _exports(self, module: Item, importers: list[Item]) -> Exports:
        """Returns the names in a module, or in an enum whose variants are imported by a glob."""
        if module in importers:
            return {}
        crate = module.crate
        named: Exports = {}
        from_globs: Exports = {}
        for item in crate.items(module.inner["variants" if module.kind == "enum" else "items"]):
            if item.kind == "module" and item.inner["is_stripped"]:
                continue
            is_use = item.kind == "use"
            name = item.inner["name"] if is_use else item.name
            number = item.inner["id"] if is_use else item.json["id"]
            if not (is_use and item.inner["is_glob"]):
                named[name, _exported(crate, number, name)] = [item]
            else:
                imported = self._exports(self._glob_source(item), [*importers, module])
                from_globs |= {key: [item, *items] for key, items in imported.items()}
        taken = {(name, _namespace(definition)) for name, definition in named}
        for (name, definition), items in from_globs.items():
            if (name, _namespace(definition)) not in taken:
                named[name, definition] = items
        return {(n, d): items for (n, d), items in named.items() if n != "_"}

    def _glob_source(self, use: Item) -> Item:
        number = use.inner["id"]
        definition = use.crate.definition(number)
        if definition in self.items:
            return self.items[definition]
        for private_module in use.crate.items([number]):
            return private_module
        raise GeneratorError(f"there is no rustdoc for `pub use {use.inner['source']}::*`")


def _exported(crate: Crate, number: int, name: str) -> Definition:
    definition = crate.definition(number)
    if not definition:
        raise GeneratorError(f"the rustdoc of {crate.root.name} does not say what {name} is")
    return definition


def _namespace(definition: Definition) -> str:
    if definition.kind in ("function", "constant", "static"):
        return "value"
    return "macro" if definition.kind == "macro" else "type"


def _preference(definition: Definition, path: str) -> tuple[bool, bool, int, str]:
    """Puts the path first that the compiler's messages are most likely to resemble."""
    parts = path.split("::")
    is_renamed = parts[-1] != definition.path[-1]
    return is_renamed, parts[0] != definition.path[0], len(parts), path
