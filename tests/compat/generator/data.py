"""Checks of structs, enums and type aliases."""

from dataclasses import dataclass, replace

from program import Program, function
from rustdoc import Item, tagged
from syntax import Generics, Writer, angled


@dataclass(frozen=True)
class Shape:
    """The public fields of a struct or a variant."""

    # "unit", "tuple" or "named"
    form: str
    fields: list[Item]
    allows_literal: bool


def shape(item: Item) -> Shape:
    kind, inner = tagged(item.inner["kind"])
    is_open = item.is_non_exhaustive
    if inner is None:
        return Shape("unit", [], allows_literal=not is_open)
    if kind == "tuple":
        return Shape("tuple", item.crate.items(inner), not is_open and None not in inner)
    fields = item.crate.items(inner["fields"])
    return Shape("named", fields, not is_open and not inner["has_stripped_fields"])


def check_type(program: Program, writer: Writer, item: Item, paths: list[str]) -> None:
    """Checks a struct, an enum or an alias. All of its paths must lead to the same type."""
    path = paths[0]
    arguments = writer.generics(item.inner["generics"]).arguments
    own = path + arguments
    writer = replace(writer, self_type=own)
    generics = writer.generics(item.inner["generics"])
    if item.kind == "type_alias":
        generics += writer.demands(item.inner["type"])
    for other in paths[1:]:
        with program.about(other):
            program.require(same_type(generics, other + arguments, own))
    _check_defaults(program, writer, item, path)
    if item.kind == "type_alias":
        program.require(same_type(generics, own, writer.type(item.inner["type"])))
    elif item.kind == "struct":
        _check_fields(program, writer, item, path, generics)
    else:
        _check_variants(program, writer, item, path, generics)


def same_type(generics: Generics, first: str, second: str) -> str:
    marker = "std::marker::PhantomData"
    return function(generics, f"value: {marker}<{first}>", "value", f"{marker}<{second}>")


def _check_defaults(program: Program, writer: Writer, item: Item, path: str) -> None:
    parameters = item.inner["generics"]["params"]
    required = [p for p in parameters if not tagged(p["kind"])[1].get("default")]
    if required == parameters:
        return
    generics = writer.generics({"params": required, "where_predicates": []})
    arguments = [parameter["name"] for parameter in required]
    for parameter in parameters[len(required) :]:
        kind, inner = tagged(parameter["kind"])
        arguments.append(writer.type(inner["default"]) if kind == "type" else inner["default"])
    program.require(same_type(generics, path + generics.arguments, path + angled(arguments)))


def _check_fields(
    program: Program, writer: Writer, item: Item, path: str, generics: Generics
) -> None:
    """Checks the literal and the fields of a struct or a variant."""
    own = shape(item)
    if own.allows_literal:
        literal = path
        if own.form == "tuple":
            literal += f"({', '.join('any()' for _ in own.fields)})"
        elif own.form == "named":
            literal += f" {{ {', '.join(f'{_field(f)}: any()' for f in own.fields)} }}"
        program.require(function(generics, "", literal, writer.self_type))
    for field in own.fields:
        subject = f"{path}::{field.name}"
        if not writer.workspace.promises(path, subject, field):
            continue
        with program.about(subject):
            pattern = f"{path} {{ {_field(field)}: field, .. }}"
            declared = writer.pointee(field.inner)
            body = f"if let {pattern} = value {{ let _: *const {declared} = field; }}"
            program.require(function(generics, f"value: &{writer.self_type}", body))


def _check_variants(
    program: Program, writer: Writer, item: Item, path: str, generics: Generics
) -> None:
    variants = item.crate.items(item.inner["variants"])
    if item.is_non_exhaustive:
        variants = [v for v in variants if writer.workspace.promises(path, f"{path}::{v.name}", v)]
    arms = [f"{path}::{variant.name} {{ .. }} => {{}}" for variant in variants]
    if item.is_non_exhaustive:
        arms.append("_ => {}")
    body = f"match *value {{ {' '.join(arms)} }}"
    program.require(function(generics, f"value: &{writer.self_type}", body))

    # Casts and derived comparisons show the numbers of the variants.
    has_numbers = not item.is_non_exhaustive and all(
        shape(variant) == Shape("unit", [], allows_literal=True) for variant in variants
    )
    number = -1
    for variant in variants:
        name = f"{path}::{variant.name}"
        explicit = variant.inner["discriminant"]
        number = int(explicit["value"]) if explicit else number + 1
        with program.about(name):
            _check_fields(program, writer, variant, name, generics)
            if has_numbers:
                program.require(f"assert!({name} as i128 == {number});")


def _field(field: Item) -> str:
    """Returns the name of a field, which may be a keyword."""
    return f"r#{field.name}" if field.name in ("type", "in", "for", "use", "ref") else field.name
