//! What the name and the start of a file say about its objects. Folders and archives, such as
//! support bundles, contain logs, tables and other files beside the objects.

use std::collections::BTreeSet;

use memchr::memmem;

use crate::input::disguise;
use crate::input::noise::Noise;
use crate::input::packing::{Member, Origin};
use crate::input::stream::AHEAD;
use crate::mark::KINDS;

/// Extensions of files that are meant to have objects.
const DATA: [&str; 10] = [
    "yaml", "yml", "kyaml", "json", "jsonl", "ndjson", "tar", "tgz", "zip", "7z",
];

/// Extensions that only name a compression.
const COMPRESSED: [&str; 5] = ["gz", "zst", "xz", "bz2", "lz4"];

/// What is known of a text before it is split.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Preview {
    /// Whether the text is to be read. If not, it has no objects.
    pub is_wanted: bool,
    /// Whether the name says that the text is YAML or JSON, or nothing at all.
    pub is_data: bool,
    /// Whether the start of the text has the words of Kubernetes objects.
    pub resembles: bool,
    /// Whether it has such words, and its lines end in CR without LF.
    pub has_bare_cr: bool,
}

fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

/// Returns whether `calicoctl cluster diags` has written a file with the output of a program on a
/// node, or with the error of reaching it. The objects of such a bundle are all in `cluster/`.
fn is_node_diagnostics(path: &str) -> bool {
    let parts: Vec<&str> = path.split(['/', '\\']).collect();
    (0..parts.len()).any(|start| match parts[start..] {
        [root, "nodes" | "links", _, _, ..] if root.starts_with("calico-diagnostics-") => true,
        // The folder of the bundle may have been renamed. Velero has `resources/nodes/cluster/NAME`.
        ["nodes", node, file, ..] => node != "cluster" && file.starts_with("bpf-"),
        _ => false,
    })
}

impl Preview {
    const NO_OBJECTS: Self = Self {
        is_wanted: false,
        is_data: false,
        resembles: false,
        has_bare_cr: false,
    };

    /// Looks at a member. An error of reading takes the place of its text.
    pub fn read(member: &mut Member<'_>) -> Self {
        let name = file_name(member.name).to_lowercase();
        let mut extensions = name.rsplit('.').filter(|e| !COMPRESSED.contains(e));
        // macOS adds such a file with attributes to each file of an archive.
        let is_attributes = name.starts_with("._");
        let extension = extensions.next().unwrap_or_default();
        let is_data = matches!(member.origin, Origin::Piped | Origin::Container)
            || !is_attributes && DATA.contains(&extension);
        // A log may consist of objects, such as the events of an audit.
        let is_log = name == "logs.txt" || name.split('.').skip(1).any(|part| part == "log");
        let mut preview = Self {
            is_wanted: is_data || member.origin.is_chosen(),
            is_data,
            ..Self::NO_OBJECTS
        };
        // Such as `pods.txt` and `dump.zst`, which may have had objects whatever is left of them.
        let path = member.name;
        let is_only_compressed =
            name.starts_with(&format!("{extension}.")) && extensions.next().is_none();
        let is_promising =
            || !is_attributes && !is_log && (is_only_compressed || !kinds_of_path(path).is_empty());
        let Ok(text) = &mut member.text else {
            if is_node_diagnostics(path) {
                return Self::NO_OBJECTS;
            }
            preview.is_wanted |= is_promising();
            return preview;
        };
        if !preview.is_wanted && is_attributes {
            return preview;
        }
        let failure = text.peek(AHEAD).err();
        let start = text.buffered();
        let has = |word: &str| memmem::find(start, word.as_bytes()).is_some();
        preview.resembles = has("apiVersion") || has("items") && has("metadata");
        preview.has_bare_cr = preview.resembles && disguise::has_bare_cr(start);
        if !preview.resembles && is_node_diagnostics(path) {
            return Self::NO_OBJECTS;
        }
        preview.is_wanted = match (member.origin.is_chosen(), is_data) {
            (true, _) => true,
            (false, true) => preview.resembles || has("metadata") || start.len() < AHEAD,
            (false, false) => {
                let has_failed = failure.is_some() || Noise::recognise(start) == Some(Noise::Error);
                preview.resembles && has_objects(start, is_log) || has_failed && is_promising()
            }
        };
        let disguise = preview
            .is_wanted
            .then(|| disguise::recognise(start))
            .flatten();
        if let Some(error) = failure.or(disguise.map(std::io::Error::other)) {
            member.text = Err(error);
        }
        preview
    }
}

/// Returns whether a text that is not named as YAML or JSON has lines with which objects start.
fn has_objects(text: &[u8], is_log: bool) -> bool {
    let text = String::from_utf8_lossy(text);
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .map(str::trim_end);
    let mut lines = lines.filter(|line| {
        Noise::recognise(line.as_bytes()).is_none()
            && !matches!(*line, "" | "---")
            && !line.starts_with('#')
    });
    let first = lines
        .next()
        .unwrap_or_default()
        .trim_start_matches([' ', '\t', '-']);
    if is_log {
        // kubectl prints these lines first, but hardly a program that logs.
        return matches!(first, "apiVersion: v1" | "{");
    }
    let is_any = |line: &str, starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
    is_any(
        first,
        &["{", "[", "apiVersion:", "kind:", "items:", "metadata:"],
    ) || lines.any(|line| {
        line == "{"
            || is_any(
                line,
                &[
                    "apiVersion:",
                    "- apiVersion:",
                    "{\"apiVersion\"",
                    "{\"kind\"",
                ],
            )
    })
}

/// Returns whether a word is the name of a kind or of its resource.
fn is_name(word: &str, kind: &str) -> bool {
    let word = word.to_lowercase();
    let kind = kind.to_lowercase();
    let after_stem_of_y = kind
        .strip_suffix('y')
        .and_then(|stem| word.strip_prefix(stem));
    matches!(word.strip_prefix(&kind), Some("" | "s" | "es")) || after_stem_of_y == Some("ies")
}

/// Returns the words of a path that may name the kind of the objects in its file.
fn words(path: &str) -> Vec<&str> {
    let parts: Vec<&str> = path.split(['/', '\\']).collect();
    let stem = |part| str::split(part, '.').next().unwrap_or(part);
    match parts[..] {
        // Velero: `resources/pods/[VERSION/]namespaces/shop/web.json`
        [.., "resources", resource, "cluster", _]
        | [.., "resources", resource, _, "cluster", _]
        | [.., "resources", resource, "namespaces", _, _]
        | [.., "resources", resource, _, "namespaces", _, _] => vec![stem(resource)],
        // must-gather: `pods/web/web.yaml`
        [.., resource, folder, file]
            if file
                .rsplit_once('.')
                .is_some_and(|(name, _)| name == folder) =>
        {
            vec![resource, folder]
        }
        // `nodes/n1.yaml`, `shop/pods.json`, `ippools.crd.projectcalico.org.yaml`, `all-pods.yaml`
        _ => {
            let last = parts.iter().rev().take(2).map(|part| stem(part));
            // In a longer name, such as `node-certs`, a singular means something else.
            let words = last
                .clone()
                .flat_map(|stem| stem.split(|c: char| !c.is_ascii_alphabetic()));
            last.chain(words.filter(|word| word.ends_with('s')))
                .collect()
        }
    }
}

/// Returns whether a path is that of a pod in a Velero backup.
pub(crate) fn is_backup_of_pod(path: &str) -> bool {
    path.contains("resources/pods/") && path.contains("/namespaces/") && path.ends_with(".json")
}

/// Returns whether a path says that its file has objects of a kind.
pub(crate) fn path_names(path: &str, kind: &str) -> bool {
    words(path).iter().any(|word| is_name(word, kind))
}

/// Returns the kinds that a path names, of those whose missing objects have consequences.
pub(crate) fn kinds_of_path(path: &str) -> BTreeSet<&'static str> {
    KINDS
        .into_iter()
        .filter(|kind| path_names(path, kind))
        .collect()
}

/// Returns the kind whose resource is the whole name of a file, as in `pods.yaml` or
/// `ippools.crd.projectcalico.org.yaml`. A longer name, such as `pods-1.yaml`, may be that of a part.
pub(crate) fn kind_of_file(path: &str) -> Option<&'static str> {
    let name = file_name(path).to_lowercase();
    let (stem, _extension) = name.rsplit_once('.')?;
    let (resource, group) = stem.split_once('.').unwrap_or((stem, ""));
    let groups = [
        "",
        "crd.projectcalico.org",
        "projectcalico.org",
        "kubevirt.io",
    ];
    if !groups.contains(&group) {
        return None;
    }
    KINDS.into_iter().find(|kind| is_name(resource, kind))
}

/// What an error of kubectl says.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KubectlError {
    /// The cluster has no such resource, so none of its objects is missing.
    NotServed(BTreeSet<&'static str>),
    /// Objects of the resource that the error names are missing.
    Missing(BTreeSet<&'static str>),
    /// Any objects may be missing.
    Unknown,
}

impl KubectlError {
    pub fn parse(error: &str) -> Self {
        let kinds = |rest: &str| {
            let resource = rest.split(['"', '.', ' ']).next().unwrap_or_default();
            KINDS
                .into_iter()
                .filter(|kind| is_name(resource, kind))
                .collect()
        };
        if let Some((_, rest)) = error.split_once("doesn't have a resource type \"") {
            return Self::NotServed(kinds(rest));
        }
        // A resource that cannot be listed at all is none of ours.
        if error.starts_with("Error from server (MethodNotAllowed)") {
            return Self::Missing(BTreeSet::new());
        }
        let missing = error.strip_prefix("Error from server (NotFound): ");
        let missing = missing.filter(|rest| rest.ends_with("\" not found"));
        let named = [" resource \"", ", Resource="].map(|before| error.split_once(before));
        let named = named.into_iter().flatten().map(|(_, rest)| rest);
        match named.chain(missing).next() {
            Some(rest) => Self::Missing(kinds(rest)),
            None => Self::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_bundles_name_the_kinds_of_their_files() {
        for (path, kinds) in [
            ("d.tar.gz/cluster/kubernetes/pods.yaml", "Pod"),
            (
                "d/cluster/crd/blockaffinities.crd.projectcalico.org.yaml",
                "BlockAffinity",
            ),
            ("d/cluster/kubernetes/gateways.yaml", ""),
            ("d/nodes/n1/version.json", ""),
            ("d/tls/calico-system_node-certs.yaml", ""),
            ("pod.yaml", "Pod"),
            ("g/namespaces/shop/pods/web.1/web.1.yaml", "Pod"),
            ("g/namespaces/shop/shop.yaml", "Namespace"),
            ("g/namespaces/shop/core/events.yaml", ""),
            ("g/cluster-scoped-resources/core/nodes/n1.yaml", "Node"),
            (
                "b/resources/pods/v1-preferredversion/namespaces/shop/web.json",
                "Pod",
            ),
            ("b/resources/secrets/namespaces/shop/node-certs.json", ""),
            (
                "b/resources/ipamblocks.crd.projectcalico.org/cluster/10-0-0-0-26.json",
                "IPAMBlock",
            ),
            ("C:\\case\\Nodes_and_pods2.json", "Node Pod"),
        ] {
            assert_eq!(
                Vec::from_iter(kinds_of_path(path)).join(" "),
                kinds,
                "{path}"
            );
        }
    }
}
