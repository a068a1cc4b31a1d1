"""Checks of functions, methods and constants."""

from dataclasses import dataclass, replace

from program import Program, function
from rustdoc import Item
from syntax import Generics, Unnameable, Writer, angled, bounded, tupled

SELF_LIFETIME = "'this"


@dataclass(frozen=True)
class Signature:
    """A signature as that of a free function."""

    generics: Generics
    inputs: list[str]
    # Writes the result, whose elided lifetimes are those of `&self`.
    output_writer: Writer


def signature(writer: Writer, item: Item) -> Signature:
    generics = writer.generics(item.inner["generics"])
    inputs = []
    output_writer = writer
    for name, value in item.inner["sig"]["inputs"]:
        text = writer.type(value)
        if name == "self":
            named = replace(writer, elided=SELF_LIFETIME)
            if named.type(value) != text:
                text = named.type(value)
                output_writer = named
                generics += Generics(lifetimes=(SELF_LIFETIME,))
        inputs.append(text)
    return Signature(generics, inputs, output_writer)


def check_function(
    program: Program, writer: Writer, item: Item, path: str, outer: Generics
) -> None:
    """Checks a function at `path`, in an impl or trait with the generics `outer`."""
    header = item.inner["header"]
    if header["is_unsafe"]:
        program.omit("it is unsafe")
        return
    own = signature(writer, item)
    generics = outer + own.generics
    if own.generics.names:
        path += f"::{angled(own.generics.names)}"
    inputs = f"arguments: {tupled(own.inputs)}"
    call = f"call{len(own.inputs)}(arguments, {path})"
    output = item.inner["sig"]["output"] or {"tuple": []}
    try:
        result = own.output_writer.type(output)
    except Unnameable as name:
        program.omit(f"the type of its result, because users cannot name {name}")
        result = "impl Sized"
    if header["is_async"]:
        result = f"impl Future<Output = {result}>"
    program.require(function(generics, inputs, call, f"Returns<{result}>"))

    if header["is_const"]:
        declared = ", ".join(f"a{at}: {text}" for at, text in enumerate(own.inputs))
        passed = ", ".join(f"a{at}" for at in range(len(own.inputs)))
        body = f"std::mem::forget({path}({passed}))"
        program.require(f"const {function(generics, declared, body)}")

    for trait in _auto_traits(result):
        body = f"is_{trait.lower()}({call})"
        candidates = [function(generics, inputs, body)]
        # A result that holds its generic arguments is at best as thread-safe as they are.
        for bounds in ("Send", "Send + Sync"):
            safe = sum((bounded(name, bounds) for name in generics.types), generics)
            safe_inputs = inputs.replace("impl ", f"impl {bounds} + ")
            candidates.append(function(safe, safe_inputs, body))
        otherwise = f"its result is not known to be {trait}"
        program.keep_if_true(*dict.fromkeys(candidates), otherwise=otherwise)


def check_constant(
    program: Program, writer: Writer, item: Item, path: str, outer: Generics
) -> None:
    """Checks a constant or a static. A pointer, unlike a reference, is not coerced by `Deref`."""
    declared = replace(writer, elided="'static").type(item.inner["type"])
    program.require(function(outer, "", f"let _: *const {declared} = &{path};"))
    if item.kind != "static":
        program.require(function(outer, "", f"let _ = const {{ {path} }};"))


def _auto_traits(result: str) -> list[str]:
    """Returns the auto traits that an opaque type shows without declaring them."""
    if result.startswith(("impl Future<", "impl std::future::Future<")):
        return ["Send"]
    return ["Send", "Sync", "Unpin"] if "impl " in result else []
