//! The forms in which people save the objects of a cluster.

use std::collections::BTreeMap;
use std::io::{Cursor, Write as _};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use zip::write::SimpleFileOptions;

/// Files by their relative path.
pub type Files = Vec<(String, Vec<u8>)>;

/// A name, and a function that writes objects as text.
pub type Syntax = (&'static str, fn(&[Value]) -> String);

/// A name, and a function that encodes a text.
pub type Encoding = (&'static str, fn(&str) -> Vec<u8>);

/// A name, and a function that packs files.
pub type Packing = (&'static str, fn(Files) -> Files);

/// Every syntax. The first is kubectl's YAML.
pub const SYNTAXES: [Syntax; 14] = [
    ("YAML list", |all| yaml(&list(all))),
    ("YAML documents", |all| {
        joined(all.iter().map(yaml), "---\n")
    }),
    ("YAML array", |all| yaml(&all.into())),
    ("indented YAML", |all| {
        joined(yaml(&list(all)).lines().map(|l| format!("    {l}\n")), "")
    }),
    ("YAML lists of one kind", |all| {
        joined(typed(all).iter().map(yaml), "---\n")
    }),
    ("YAML with aliases", aliased),
    ("kyaml", |all| format!("---\n{}\n", kyaml(&list(all), 0))),
    ("JSON list", |all| format!("{:#}\n", list(all))),
    ("JSON in one line", |all| list(all).to_string()),
    ("JSON Lines", |all| {
        joined(all.iter().map(Value::to_string), "\n")
    }),
    ("JSON lists of one kind", |all| {
        joined(typed(all).iter().map(Value::to_string), "")
    }),
    ("JSON lists with dashes", |all| {
        joined(typed(all).iter().map(Value::to_string), "\n---\n")
    }),
    ("JSON array of lists", |all| {
        Value::from(typed(all)).to_string()
    }),
    ("JSON in a terminal", |all| {
        format!(
            "me@host:~$ kubectl get\nWarning: old\n{:#}\nme@host:~$ ",
            list(all)
        )
    }),
];

/// Every encoding. The first changes nothing.
pub const ENCODINGS: [Encoding; 6] = [
    ("UTF-8", |text| text.into()),
    ("UTF-8 with BOM", |text| format!("\u{feff}{text}").into()),
    ("CRLF", |text| text.replace('\n', "\r\n").into()),
    ("PowerShell", |text| {
        utf16(
            &format!("\u{feff}{}", text.replace('\n', "\r\n")),
            u16::to_le_bytes,
        )
    }),
    ("UTF-16BE", |text| {
        utf16(&format!("\u{feff}{text}"), u16::to_be_bytes)
    }),
    ("UTF-16LE without BOM", |text| utf16(text, u16::to_le_bytes)),
];

/// Every packing. The first changes nothing.
pub const PACKINGS: [Packing; 6] = [
    ("plain", |files| files),
    ("gzip", |files| {
        files
            .into_iter()
            .map(|(name, bytes)| (name + ".gz", gzip(&bytes)))
            .collect()
    }),
    ("tar", |files| vec![("all.tar".into(), tar(&files))]),
    ("tar.gz", |files| {
        vec![("all.tgz".into(), gzip(&tar(&files)))]
    }),
    ("zip", |files| vec![("all.zip".into(), zip(&files))]),
    ("tar.gz in zip", |files| {
        vec![(
            "all.zip".into(),
            zip(&[("all.tgz".into(), gzip(&tar(&files)))]),
        )]
    }),
];

fn joined(texts: impl Iterator<Item = String>, separator: &str) -> String {
    texts.collect::<Vec<_>>().join(separator)
}

/// Returns the list that `kubectl get` prints.
pub fn list(items: &[Value]) -> Value {
    json!({"apiVersion": "v1", "kind": "List", "items": items, "metadata": {"resourceVersion": ""}})
}

/// Returns a value as YAML.
///
/// # Panics
/// Never: every JSON value can be written.
pub fn yaml(value: &Value) -> String {
    yaml_serde::to_string(value).expect("YAML")
}

/// Returns one list for each kind, as the API server sends them: the items have no kind.
pub fn typed(all: &[Value]) -> Vec<Value> {
    let mut kinds = BTreeMap::<_, Vec<Value>>::new();
    for object in all {
        let mut bare = object.as_object().cloned().unwrap_or_default();
        bare.retain(|key, _| key != "kind" && key != "apiVersion");
        let key = ["kind", "apiVersion"].map(|field| object[field].as_str().unwrap_or_default());
        kinds.entry(key).or_default().push(bare.into());
    }
    let list = |([kind, version], items): ([&str; 2], _)| json!({"apiVersion": version, "kind": format!("{kind}List"), "items": items, "metadata": {}});
    kinds.into_iter().map(list).collect()
}

/// Writes a list in which pods and blocks get their kind from the first of them.
fn aliased(all: &[Value]) -> String {
    ["Pod", "IPAMBlock"]
        .iter()
        .fold(yaml(&list(all)), |text, kind| {
            let alias = format!("\n  kind: *{kind}\n");
            let text = text.replace(&format!("\n  kind: {kind}\n"), &alias);
            text.replacen(&alias, &format!("\n  kind: &{kind} {kind}\n"), 1)
        })
}

fn kyaml(value: &Value, depth: usize) -> String {
    let (outer, inner) = ("  ".repeat(depth), "  ".repeat(depth + 1));
    match value {
        Value::Object(fields) => {
            let field = |(key, value): (&String, _)| {
                let key = if key.chars().all(char::is_alphabetic) {
                    key.clone()
                } else {
                    json!(key).to_string()
                };
                format!("{inner}{key}: {},\n", kyaml(value, depth + 1))
            };
            format!("{{\n{}{outer}}}", joined(fields.iter().map(field), ""))
        }
        Value::Array(items) => format!("[{}]", joined(items.iter().map(|i| kyaml(i, depth)), ", ")),
        scalar => scalar.to_string(),
    }
}

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

/// Compresses bytes.
///
/// # Panics
/// Never: the result is in memory.
pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut out = GzEncoder::new(Vec::new(), Compression::default());
    out.write_all(bytes).expect("written");
    out.finish().expect("written")
}

/// Returns a tar archive.
///
/// # Panics
/// A name is not a relative path.
pub fn tar(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut out = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        out.append_data(&mut header, name, &bytes[..])
            .expect("written");
    }
    out.into_inner().expect("written")
}

/// Returns a zip archive.
///
/// # Panics
/// Two files have the same name.
pub fn zip(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut out = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, bytes) in files {
        out.start_file(name.as_str(), SimpleFileOptions::default())
            .expect("written");
        out.write_all(bytes).expect("written");
    }
    out.finish().expect("written").into_inner()
}

/// Writes files below a folder, and returns their paths.
///
/// # Panics
/// A file cannot be written.
pub fn write(folder: &Path, files: &[(String, Vec<u8>)]) -> Vec<PathBuf> {
    let write = |(name, bytes): &(String, Vec<u8>)| {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        std::fs::write(&path, bytes).expect("written");
        path
    };
    files.iter().map(write).collect()
}

/// Returns a cluster with 50 allocations on each of these nodes, in 7 namespaces. Every tenth
/// address is leaked.
pub fn cluster(nodes: usize) -> Vec<Value> {
    const CALICO: &str = "crd.projectcalico.org/v1";
    let object = |version: &str, kind: &str, name: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
    let mut all = vec![object(
        CALICO,
        "IPPool",
        "default",
        json!({"cidr": "10.0.0.0/8"}),
    )];
    all.extend((0..7).map(|n| object("v1", "Namespace", &format!("ns{n}"), json!({}))));
    for n in 0..nodes {
        let (node, net) = (format!("n{n}"), format!("10.{}.{}", n / 256, n % 256));
        let (cidr, name) = (
            format!("{net}.0/26"),
            format!("{}-0-26", net.replace('.', "-")),
        );
        let mut attributes = Vec::new();
        for i in 0..50 {
            let (namespace, pod) = (format!("ns{}", i % 7), format!("p{n}-{i}"));
            let owner = json!({"namespace": namespace, "pod": pod, "node": node});
            attributes.push(json!({"handle_id": pod, "secondary": owner}));
            all.push(object(
                CALICO,
                "IPAMHandle",
                &pod,
                json!({"handleID": pod, "block": {&cidr: 1}}),
            ));
            if i % 10 > 0 {
                let variables: Vec<Value> = (0..8)
                    .map(|v| json!({"name": format!("V{v}"), "value": pod}))
                    .collect();
                let container =
                    json!({"name": "main", "image": "registry.example/web:1", "env": variables});
                let mut pod = object(
                    "v1",
                    "Pod",
                    &pod,
                    json!({"nodeName": node, "containers": [container]}),
                );
                pod["metadata"]["namespace"] = namespace.into();
                pod["status"] = json!({"phase": "Running", "podIP": format!("{net}.{i}")});
                all.push(pod);
            }
        }
        let allocations: Vec<_> = (0..64).map(|i| (i < 50).then_some(i)).collect();
        let block = json!({"cidr": cidr, "affinity": format!("host:{node}"), "allocations": allocations,
            "attributes": attributes, "unallocated": Vec::from_iter(50..64), "strictAffinity": false});
        let affinity =
            json!({"cidr": cidr, "node": node, "state": "confirmed", "deleted": "false"});
        all.push(object(CALICO, "IPAMBlock", &name, block));
        all.push(object(
            CALICO,
            "BlockAffinity",
            &format!("{node}-{name}"),
            affinity,
        ));
        all.push(object("v1", "Node", &node, json!({})));
    }
    all.sort_by_key(|object| object["kind"].as_str().map(str::to_owned));
    all
}

/// Returns the files of a Velero backup, which has each object twice.
pub fn velero(all: &[Value]) -> Files {
    let mut files = vec![("metadata/version".into(), b"1.1.0".into())];
    for object in all {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let namespace = object["metadata"]["namespace"].as_str();
        let scope = namespace.map_or("cluster".into(), |name| format!("namespaces/{name}"));
        for version in ["", "v1-preferredversion/"] {
            let path = format!(
                "resources/{}/{version}{scope}/{name}.json",
                resource(object)
            );
            files.push((path, object.to_string().into()));
        }
    }
    files
}

/// Returns the resource of an object with its group, such as `ippools.crd.projectcalico.org`.
pub fn resource(object: &Value) -> String {
    let text = |field: &str| object[field].as_str().unwrap_or_default();
    let plural = (text("kind").to_lowercase() + "s").replace("ys", "ies");
    match text("apiVersion").split_once('/') {
        Some((group, _)) => format!("{plural}.{group}"),
        None => plural,
    }
}

/// Returns YAML values that exceed a limit although few of their scalars can be seen, each with a
/// part of the expected error. Each value belongs below a key that is not indented.
pub fn yaml_beyond_limits() -> Vec<(String, &'static str)> {
    const COUNT: usize = 3_000_000;
    const TOO_DEEP: &str = "deeper than 100 levels";
    const TOO_MANY: &str = "more than 500000 keys and values";
    vec![
        (format!("{}a\n", "- ".repeat(COUNT)), TOO_DEEP),
        (format!("{}a\n", "- ".repeat(200)), TOO_DEEP),
        (format!("  {}a\n", "? ".repeat(COUNT)), TOO_DEEP),
        (format!("\u{feff}{}a\n", "- ".repeat(COUNT)), TOO_DEEP),
        (format!("# a\u{2028}{}a\n", "- ".repeat(COUNT)), TOO_DEEP),
        (format!("- a\u{2029}{}a\n", "- ".repeat(COUNT)), TOO_DEEP),
        ("- a\u{85}".repeat(COUNT) + "\n", TOO_MANY),
        ("- \n".repeat(COUNT), TOO_MANY),
        ("- #\n".repeat(COUNT), TOO_MANY),
        ("  ? \n".repeat(COUNT), TOO_MANY),
        (format!("  [{}]\n", "? :,".repeat(COUNT)), TOO_MANY),
    ]
}
