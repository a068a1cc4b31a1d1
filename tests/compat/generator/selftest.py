"""Shows that a generated program notices each kind of break, with the installed version of Rust."""

import json
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
INNER = (HERE / "example.rs").read_text()
FACADE = "pub use inner::{Client, Store, old_name, shapes, shapes::*}; pub use std::net::IpAddr;"
COMPAT = "#[doc(hidden)] #[deprecated] pub fn old_name() {}"
RECORDED = "/* facade::hidden */\n/* facade::hidden::recorded_function */"


@dataclass(frozen=True)
class Change:
    """A replacement in the sources, and the item that the compiler must then name."""

    old: str
    new: str
    item: str | None


CHANGES = [
    Change("pub x: T,", "pub x: T, pub y: T,", "facade::Point"),
    Change("pub x: T,", "pub x: Option<T>,", "facade::Point::x"),
    Change("<T = u8>", "<T = u16>", "facade::Point"),
    Change("Clone, Copy, Debug", "Clone, Debug", "facade::Point: Copy"),
    Change("Green,", "Green, Blue,", "facade::Colour"),
    Change("pub enum Colour", "#[non_exhaustive] pub enum Colour", "facade::Colour"),
    Change("First(u8)", "First(u16)", "facade::Growing::First::0"),
    Change("[u8; 2] = [3, 4]", "[u8; 3] = [3, 4, 5]", "facade::SIDES"),
    Change("Length = u32", "Length = u64", "facade::Length"),
    Change("_name: &'a str,", "_name: std::rc::Rc<&'a str>,", "facade::Client: Send"),
    Change("pub const fn port", "pub fn port", "facade::Client::port"),
    Change("pub fn label", "fn label", "facade::Client::label"),
    Change("_prefix: &str", "_prefix: &[u8]", "facade::Client::label"),
    Change(
        "(&self, _prefix: &str) -> &", "<'p>(&self, _: &'p str) -> &'p ", "facade::Client::label"
    ),
    Change("<T: Clone>", "<T: Copy>", "facade::Client::send"),
    Change("ready(()).await", "ready(std::rc::Rc::new(())).await", "facade::Client::send"),
    Change("Store: Send", "Store: Send + Sync", "facade::Store"),
    Change("Store: Send", "Store", "facade::Store"),
    Change("type Key: Clone;", "type Key: Clone; fn put(&self);", "facade::Store"),
    Change("type Key: Clone;", "type Key;", "facade::Store::Key"),
    Change("old_name, ", "", "facade::old_name"),
    Change("shapes, ", "", "facade::shapes"),
    Change("net::IpAddr", "net::Ipv4Addr as IpAddr", "facade::IpAddr"),
    Change("recorded_function", "renamed", "facade::hidden::recorded_function"),
    # These break nobody.
    Change("internal_function", "renamed", None),
    Change("internal_method", "renamed", None),
    Change("internal_default", "renamed", None),
    Change("internal_field", "renamed", None),
    Change("InternalType", "Renamed", None),
    Change("First(u8),", "First(u8), Second,", None),
    Change("_name: &'a str,", "_name: &'a str, _port: u16,", None),
    Change("type Key: Clone;", "type Key: Clone; fn put(&self) {}", None),
]


def run(folder: Path, *command: str) -> str:
    done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout


def rustc(name: str, *dependencies: str) -> list[str]:
    externs = [f"--extern={dependency}" for dependency in dependencies]
    return [f"{name}.rs", "--edition=2024", "--crate-type=lib", "-Awarnings", "-L.", *externs]


def build(folder: Path, inner: str, facade: str) -> None:
    (folder / "inner.rs").write_text(inner)
    (folder / "compat.rs").write_text(COMPAT)
    (folder / "facade.rs").write_text(facade)
    run(folder, "rustc", "--emit=metadata", *rustc("inner"))
    run(folder, "rustc", "--emit=metadata", *rustc("facade", "inner"))


def generate(folder: Path) -> str:
    rustdoc = [str(HERE.parent / "rustdoc-json"), "-Zunstable-options", "--output-format=json"]
    rustdoc += ["--document-hidden-items", "--out-dir=."]
    run(folder, *rustdoc, *rustc("inner"))
    run(folder, *rustdoc, *rustc("facade", "inner"))
    artifact = {"target": {"name": "facade"}, "filenames": [str(folder / "libfacade.rmeta")]}
    (folder / "messages").write_text(json.dumps(artifact))
    (folder / "recorded.rs").write_text(RECORDED)
    options = [
        "--recorded=recorded.rs",
        "--libraries=messages",
        "--promised=facade",
        "--rustdoc",
        "inner.json",
        "facade.json",
    ]
    return run(folder, sys.executable, "-B", str(HERE), *options)


def failures(folder: Path) -> list[str]:
    build(folder, INNER, FACADE)
    program = generate(folder)
    (folder / "api.rs").write_text(program)
    found = []
    if "// Not checked: facade::Client::unpromised: the type of its result" not in program:
        found.append("a type without a promised path is not listed")
    for change in CHANGES:
        inner = INNER.replace(change.old, change.new)
        facade = FACADE.replace(change.old, change.new)
        build(folder, inner, facade)
        command = ["rustc", "--emit=metadata", "--diagnostic-width=1000", *rustc("api", "facade")]
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        is_named = f"/* {change.item} */" in result.stderr
        is_as_expected = is_named if change.item else result.returncode == 0
        if not is_as_expected or inner + facade == INNER + FACADE:
            found.append(f"{change}\n{result.stderr}")
    return found


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        sys.exit("\n".join(failures(Path(name))) or None)
