"""Writes the types, bounds and generics of rustdoc as Rust, with paths that users can write."""

from dataclasses import dataclass, replace

from rustdoc import Crate, Definition, GeneratorError, Json, Workspace, tagged

# rustdoc knows where a foreign item is defined, which is often a private module. Most items are
# exported from the top of their crate, or from a top module of `std`. These are the others.
FOREIGN_MODULES = {
    "core::sync::atomic": "std::sync::atomic",
    "futures_core::stream": "futures::stream",
    "prometheus::desc": "prometheus::core",
    "prometheus::metrics": "prometheus::core",
    "prometheus::proto": "prometheus::proto",
    "kube_client": "kube",
    "serde_core": "serde",
    "serde_json::raw": "serde_json::value",
}


class Unnameable(Exception):
    """Users have no path to this item."""


def foreign_path(definition: Definition) -> str:
    """Returns the public path of an item of a dependency. The compiler refuses a wrong one."""
    defined = "::".join(definition.path)
    name = definition.path[-1]
    for private, public in FOREIGN_MODULES.items():
        if defined.startswith(f"{private}::"):
            return f"{public}::{name}"
    if definition.path[0] in ("core", "alloc", "std"):
        return f"std::{definition.path[1]}::{name}"
    return f"{definition.path[0]}::{name}"


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def tupled(parts: list[str]) -> str:
    return f"({parts[0]},)" if len(parts) == 1 else f"({', '.join(parts)})"


@dataclass(frozen=True)
class Generics:
    """Generic parameters, whose bounds are all among the predicates."""

    lifetimes: tuple[str, ...] = ()
    # As declared: `T`, or `const N: usize`.
    others: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: "Generics") -> "Generics":
        return Generics(
            self.lifetimes + other.lifetimes,
            self.others + other.others,
            self.predicates + other.predicates,
        )

    @property
    def names(self) -> list[str]:
        """The names of the types and constants."""
        return [other.removeprefix("const ").split(":")[0] for other in self.others]

    @property
    def types(self) -> list[str]:
        return [other.split(":")[0] for other in self.others if not other.startswith("const ")]

    @property
    def parameters(self) -> str:
        return angled([*self.lifetimes, *self.others])

    @property
    def arguments(self) -> str:
        return angled([*self.lifetimes, *self.names])

    @property
    def where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""


@dataclass(frozen=True)
class Writer:
    """Writes what the rustdoc of one crate describes."""

    workspace: Workspace
    crate: Crate
    self_type: str = "Self"
    # The name for elided lifetimes, where the rules of elision would differ from the original's.
    elided: str | None = None

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic":
                return self.self_type if inner == "Self" else inner
            case "primitive":
                return "!" if inner == "never" else inner
            case "tuple":
                return tupled([self.type(part) for part in inner])
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                lifetime = self.lifetime(inner["lifetime"] or "'_")
                prefix = "&" if lifetime == "'_" else f"&{lifetime} "
                return (
                    prefix + ("mut " if inner["is_mutable"] else "") + self.pointee(inner["type"])
                )
            case "raw_pointer":
                return ("*mut " if inner["is_mutable"] else "*const ") + self.pointee(inner["type"])
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                parts = [_binder(part) + self.path(part["trait"]) for part in inner["traits"]]
                if inner["lifetime"]:
                    parts.append(self.lifetime(inner["lifetime"]))
                return f"dyn {' + '.join(parts)}"
            case "function_pointer":
                inputs = [value for _, value in inner["sig"]["inputs"]]
                unsafe = "unsafe " if inner["header"]["is_unsafe"] else ""
                return f"{_binder(inner)}{unsafe}fn{self._call(inputs, inner['sig']['output'])}"
            case "qualified_path":
                owner = self.type(inner["self_type"])
                # The source says `T::Name` if the trait's path is empty.
                if inner["trait"]["path"] or not owner.isidentifier():
                    owner = f"<{owner} as {self.path(inner['trait'])}>"
                return f"{owner}::{inner['name']}{self._arguments(inner['args'], [])}"
        raise GeneratorError(f"unknown kind of type: {value}")

    def pointee(self, value: Json) -> str:
        text = self.type(value)
        return f"({text})" if tagged(value)[0] in ("dyn_trait", "impl_trait") else text

    def lifetime(self, name: str) -> str:
        return self.elided if name == "'_" and self.elided else name

    def name(self, path: Json) -> str:
        """Returns the path without its generic arguments."""
        definition = self.crate.definition(path["id"])
        if not definition:
            raise Unnameable(path["path"])
        if definition.path[0] not in self.workspace.crates:
            return foreign_path(definition)
        if definition not in self.workspace.paths:
            raise Unnameable("::".join(definition.path))
        return self.workspace.paths[definition][0]

    def path(self, path: Json, constraints: list[str] | None = None) -> str:
        return self.name(path) + self._arguments(path["args"], constraints or [])

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(self.bound(bound) for bound in bounds)

    def bound(self, bound: Json) -> str:
        kind, inner = tagged(bound)
        if kind == "outlives":
            return self.lifetime(inner)
        if kind == "use":
            return f"use<{', '.join(self.lifetime(tagged(part)[1]) for part in inner)}>"
        maybe = "?" if inner["modifier"] == "maybe" else ""
        return _binder(inner) + maybe + self.path(inner["trait"])

    def generics(self, generics: Json) -> Generics:
        result = Generics()
        for parameter in generics["params"]:
            result += self._parameter(parameter)
        for predicate in generics["where_predicates"]:
            kind, inner = tagged(predicate)
            if kind == "bound_predicate":
                subject = _binder(inner) + self.type(inner["type"])
                result += bounded(subject, self.bounds(inner["bounds"]))
            elif kind == "lifetime_predicate":
                result += bounded(inner["lifetime"], " + ".join(inner["outlives"]))
            else:
                raise GeneratorError(f"unknown kind of predicate: {predicate}")
        return result

    def demands(self, value: Json) -> Generics:
        """Returns the bounds of one of our types, if its arguments are named like its parameters.

        rustdoc does not repeat them for an alias, or for the impl of an auto trait.
        """
        kind, path = tagged(value)
        definition = self.crate.definition(path["id"]) if kind == "resolved_path" else None
        item = self.workspace.items.get(definition) if definition else None
        if not item:
            return Generics()
        declared = replace(self, crate=item.crate).generics(item.inner["generics"])
        if declared.arguments != self._arguments(path["args"], []):
            return Generics()
        return Generics(predicates=declared.predicates)

    def _parameter(self, parameter: Json) -> Generics:
        name = parameter["name"]
        kind, inner = tagged(parameter["kind"])
        if kind == "lifetime":
            return Generics(lifetimes=(name,)) + bounded(name, " + ".join(inner["outlives"]))
        if kind == "const":
            return Generics(others=(f"const {name}: {self.type(inner['type'])}",))
        if inner["is_synthetic"]:
            return Generics()
        return Generics(others=(name,)) + bounded(name, self.bounds(inner["bounds"]))

    def _call(self, inputs: list[Json], output: Json | None) -> str:
        # The arguments of `Fn` and `fn` have their own elided lifetimes.
        writer = replace(self, elided=None)
        arrow = f" -> {writer.pointee(output)}" if output else ""
        return f"({', '.join(writer.type(value) for value in inputs)}){arrow}"

    def _arguments(self, arguments: Json | None, constraints: list[str]) -> str:
        if not arguments:
            return angled(constraints)
        kind, inner = tagged(arguments)
        if kind == "parenthesized":
            return self._call(inner["inputs"], inner["output"])
        parts = [self._argument(argument) for argument in inner["args"]]
        for constraint in inner["constraints"]:
            relation, value = tagged(constraint["binding"])
            name = constraint["name"] + self._arguments(constraint["args"], [])
            if relation == "equality":
                parts.append(f"{name} = {self._argument(value)}")
            else:
                parts.append(f"{name}: {self.bounds(value)}")
        return angled(parts + constraints)

    def _argument(self, argument: Json) -> str:
        kind, inner = tagged(argument)
        if kind == "lifetime":
            return self.lifetime(inner)
        return self.type(inner) if kind == "type" else inner["expr"]


def bounded(subject: str, bounds: str) -> Generics:
    """Returns a predicate, or nothing if there are no bounds."""
    return Generics(predicates=(f"{subject}: {bounds}",)) if bounds else Generics()


def _binder(owner: Json) -> str:
    names = [parameter["name"] for parameter in owner["generic_params"]]
    return f"for{angled(names)} " if names else ""
