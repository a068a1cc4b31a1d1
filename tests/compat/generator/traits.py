"""Checks of traits and impls."""

from dataclasses import replace

from functions import check_constant, check_function
from program import Program, function, implements
from rustdoc import GeneratorError, Item, Json, Workspace, tagged
from syntax import Generics, Unnameable, Writer, bounded

# No program can depend on these: `Drop` is no useful bound, and the others are unstable.
IGNORED = ("Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin")

# A body for each trait that a method may return as `impl Trait`.
OPAQUE_RESULTS = {
    "std::future::Future": "std::future::pending()",
    "std::iter::Iterator": "std::iter::empty()",
    "futures::stream::Stream": "futures::stream::pending()",
}

IMPL_LIFETIME = "'implementor"


def check_trait(program: Program, writer: Writer, item: Item, paths: list[str]) -> None:
    """Checks a trait as those use it who call it, and those who implement it."""
    writer = replace(writer, self_type="This")
    own = writer.generics(item.inner["generics"])
    trait = paths[0] + own.arguments
    generics = own + Generics(others=("This",)) + bounded("This", trait)
    for other in paths[1:]:
        with program.about(other):
            program.require(implements(generics, "This", other + own.arguments))
    members = [
        member
        for member in item.crate.items(item.inner["items"])
        if _is_required(member)
        or writer.workspace.promises(paths[0], f"{paths[0]}::{member.name}", member)
    ]
    for member in members:
        path = f"<This as {trait}>::{member.name}"
        with program.about(f"{paths[0]}::{member.name}"):
            if member.kind == "assoc_type":
                _check_bounds(program, writer, generics, path, member.inner["bounds"])
            else:
                _check_member(program, writer, member, path, generics)
    if item.inner["is_dyn_compatible"]:
        names = [member.name for member in members if member.kind == "assoc_type"]
        bindings = Generics(own.lifetimes, own.others + tuple(f"{n} = {n}" for n in names))
        inputs = f"_: &dyn {paths[0]}{bindings.arguments}"
        program.require(function(own + Generics(others=tuple(names)), inputs, ""))
    _check_bounds(program, writer, generics, "This", item.inner["bounds"])

    impls = item.crate.items(item.inner["implementations"])
    if any(tagged(i.inner["for"])[0] == "generic" and not i.inner["blanket_impl"] for i in impls):
        program.omit("an impl by a user, because the trait has a blanket impl")
        return
    program.require(_user_impl(writer, item, trait, members, overrides=False))
    program.require(_user_impl(writer, item, trait, members, overrides=True))


def check_impl(program: Program, workspace: Workspace, item: Item) -> None:
    """Checks an impl, if it concerns a promised type or trait."""
    impl = item.inner
    writer = Writer(workspace, item.crate)
    trait = impl["trait"]
    if impl["is_negative"] or not _is_promised(writer, [impl["for"], trait]):
        return
    if trait and trait["path"].split("::")[-1] in IGNORED:
        return
    try:
        implementor = replace(writer, elided=IMPL_LIFETIME).type(impl["for"])
    except Unnameable:
        # Users meet such a type only in a signature, for which it is listed.
        return
    writer = replace(writer, self_type=implementor)
    owner = implementor.split("<")[0]
    subject = f"{owner}: {trait['path']}" if trait else owner
    if trait and not workspace.promises(owner, subject, item):
        return
    with program.about(subject):
        generics = writer.generics(impl["generics"])
        if impl["is_synthetic"]:
            generics += writer.demands(impl["for"])
        members = item.crate.items(impl["items"])
        bound = ""
        if trait:
            bindings = [
                f"{member.name} = {writer.type(member.inner['type'])}"
                for member in members
                if member.kind == "assoc_type"
            ]
            bound = replace(writer, elided=IMPL_LIFETIME).path(trait, bindings)
        if IMPL_LIFETIME in implementor + bound:
            generics += Generics(lifetimes=(IMPL_LIFETIME,))
        if trait:
            program.require(implements(generics, implementor, bound))
            return
        for member in members:
            subject = f"{owner}::{member.name}"
            if not workspace.promises(owner, subject, item, member):
                continue
            with program.about(subject):
                _check_member(program, writer, member, f"<{implementor}>::{member.name}", generics)


def _is_promised(writer: Writer, value: object) -> bool:
    """Returns whether a part of the rustdoc mentions one of our items that has a promised path."""
    if isinstance(value, list):
        return any(_is_promised(writer, part) for part in value)
    if not isinstance(value, dict):
        return False
    fields: Json = {str(key): part for key, part in value.items()}
    definition = writer.crate.definition(fields["id"]) if "id" in fields else None
    if definition in writer.workspace.paths and definition in writer.workspace.items:
        return True
    return _is_promised(writer, list(fields.values()))


def _check_member(
    program: Program, writer: Writer, member: Item, path: str, generics: Generics
) -> None:
    check = check_function if member.kind == "function" else check_constant
    check(program, writer, member, path, generics)


def _check_bounds(
    program: Program, writer: Writer, generics: Generics, subject: str, bounds: list[Json]
) -> None:
    """Checks what generic code may assume of a type."""
    for bound in map(writer.bound, bounds):
        if not bound.startswith("?"):
            needs = f"fn needs{(generics + Generics(others=('Subject',))).parameters}()"
            needs += f"{(generics + bounded('Subject', f'?Sized + {bound}')).where} {{}}"
            call = f"needs::<{', '.join([*generics.names, subject])}>()"
            program.require(f"{needs} {function(generics, '', call)}")


def _is_required(member: Item) -> bool:
    """Returns whether every impl of a trait must define this member."""
    default = {"assoc_type": "type", "assoc_const": "value", "function": "has_body"}
    return not member.inner[default[member.kind]]


def _user_impl(
    writer: Writer, item: Item, trait: str, members: list[Item], *, overrides: bool
) -> str:
    """Returns an impl for a type of which nothing is known but what the trait demands."""
    types = [member for member in members if member.kind == "assoc_type"]
    unknown = Generics(others=("Unknown", *(f"Its{member.name}" for member in types)))
    user = f"User{unknown.arguments}"
    writer = replace(writer, self_type="Self")
    generics = writer.generics(item.inner["generics"]) + unknown
    generics += bounded("Self", writer.bounds(item.inner["bounds"]))
    definitions = []
    for member in members:
        if member.kind == "assoc_type":
            generics += bounded(f"Its{member.name}", writer.bounds(member.inner["bounds"]))
            if overrides or _is_required(member):
                definitions.append(f"type {member.name} = Its{member.name};")
        elif member.kind == "assoc_const":
            if overrides or _is_required(member):
                declared = writer.type(member.inner["type"])
                definitions.append(f"const {member.name}: {declared} = unreachable!();")
        elif overrides or _is_required(member):
            definitions.append(_method(writer, member))
    declaration = f"struct {user}({', '.join(unknown.names)});"
    header = f"impl{generics.parameters} {trait} for {user}{generics.where}"
    return f"{declaration} {header} {{ {' '.join(definitions)} }}"


def _method(writer: Writer, method: Item) -> str:
    generics = writer.generics(method.inner["generics"])
    inputs = [
        f"{'self' if name == 'self' else '_'}: {writer.type(value)}"
        for name, value in method.inner["sig"]["inputs"]
    ]
    output = method.inner["sig"]["output"] or {"tuple": []}
    kind, bounds = tagged(output)
    body = "unreachable!()"
    if kind == "impl_trait":
        returned = writer.name(bounds[0]["trait_bound"]["trait"])
        if returned not in OPAQUE_RESULTS:
            raise GeneratorError(f"{method.name} returns {returned}: add it to OPAQUE_RESULTS")
        body = OPAQUE_RESULTS[returned]
    prefix = "async " if method.inner["header"]["is_async"] else ""
    head = f"{prefix}fn {method.name}{generics.parameters}({', '.join(inputs)})"
    return f"{head} -> {writer.type(output)}{generics.where} {{ {body} }}"
