//! Saving of a dump: a copy of the input in which changed rows are replaced or omitted.

use std::io::{self, Write};
use std::path::Path;

use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, HandleKind};
use ipam_objects::group::ApiGroup;
use ipam_objects::wire::{Wire, decode, encode};
use serde_json::{Map, Value};

use crate::error::DumpError;
use crate::files::write_file;
use crate::input::error::InputError;
use crate::input::piece::{Head, ObjectText, Piece, TextFormat};
use crate::input::split::{Stop, cut};
use crate::loaded::Dump;
use crate::objects::objects;
use crate::source::Input;

/// First line of every saved dump.
const FIRST_LINE: &str = "# Simulated by ipam-operator: this is not the state of any cluster.\n";

/// What happens to an object when the dump is saved.
enum Fate {
    Keep,
    Drop,
    Replace(Map<String, Value>),
}

/// Writes the dump with the current rows of the store. Rows keep the `resourceVersion` and UID with
/// which they were loaded, so applying the file to the original cluster is a compare-and-swap. A
/// single YAML text in block style keeps its layout; any other input becomes one YAML list. A comment
/// records of which kinds the input was known to have all objects, or to lack some.
///
/// # Errors
/// The input cannot be read again, or the file is an input or cannot be written.
pub fn save(dump: &Dump, path: &Path) -> Result<(), DumpError> {
    let failed = |e: io::Error| DumpError::new(path.display().to_string(), e.to_string());
    let inputs: Vec<_> = dump.inputs.iter().map(|i| i.file.path.clone()).collect();
    write_file(path, &inputs, failed, |out| write(dump, out, &failed))
}

fn write(
    dump: &Dump,
    out: &mut dyn Write,
    failed: &dyn Fn(io::Error) -> DumpError,
) -> Result<(), DumpError> {
    write!(out, "{FIRST_LINE}{}", dump.mark.comment()).map_err(failed)?;
    let keeps_layout = keeps_layout(dump);
    if !keeps_layout {
        out.write_all(b"apiVersion: v1\nitems:\n").map_err(failed)?;
    }
    for (index, input) in dump.inputs.iter().enumerate() {
        input.texts(|member, preview| {
            // The mark says which kinds lack objects because of these errors.
            let is_partly_read = dump.partly_read.contains(&(index, member.index));
            let refuse = |error: InputError| {
                if is_partly_read {
                    Ok(())
                } else {
                    Err(DumpError::new(error.location(member.name), error.message))
                }
            };
            let mut text = match member.text {
                _ if !preview.is_wanted => return Ok(()),
                Ok(text) => text,
                Err(error) => return refuse(error.into()),
            };
            let done = cut(&mut text, &mut |piece| {
                let text = match piece {
                    Piece::Frame(text) if keeps_layout => text.to_owned(),
                    Piece::Frame(_) | Piece::End(..) | Piece::Noise(..) => return Ok(()),
                    Piece::Object(object) => {
                        match text_to_save(dump, (input, member.index), &object, keeps_layout) {
                            Ok(text) => text,
                            Err(error) => return refuse(error.offset_by(object.start)),
                        }
                    }
                };
                // A last line without an end would look truncated, although the mark denies that.
                let ends = text.is_empty() || text.ends_with('\n') || dump.mark.lacks_pods();
                write!(out, "{text}{}", if ends { "" } else { "\n" }).map_err(failed)
            });
            match done {
                Ok(()) => Ok(()),
                Err(Stop::Invalid(error)) => refuse(error),
                Err(Stop::Refused(error)) => Err(error),
            }
        })?;
    }
    if !keeps_layout {
        out.write_all(b"kind: List\n").map_err(failed)?;
        // Without their time, the Events of the copy would soon count as outdated.
        let mut metadata = Value::Null;
        dump.collection.annotate(&mut metadata);
        if !metadata.is_null() {
            writeln!(out, "metadata: {metadata}").map_err(failed)?;
        }
    }
    Ok(())
}

/// Returns whether the input is one text in block style, in which objects can be replaced one by one.
fn keeps_layout(dump: &Dump) -> bool {
    let [input] = &dump.inputs[..] else {
        return false;
    };
    let mut keeps = dump.partly_read.is_empty();
    let mut first = None;
    input.pieces(|member, piece| {
        keeps &= *first.get_or_insert(member) == member;
        keeps &= match piece {
            Piece::Object(object) => object.form != TextFormat::Flow && !object.is_resolved,
            Piece::Noise(..) => false,
            Piece::Frame(_) | Piece::End(..) => true,
        };
    });
    keeps
}

/// Returns whether a text names one of the API groups of Calico's objects.
fn names_group(text: &str) -> bool {
    text.contains("projectcalico.org/v1") || text.contains("projectcalico.org/v3")
}

/// Returns the text to write for a piece.
fn text_to_save(
    dump: &Dump,
    (input, member): (&Input, usize),
    &ObjectText {
        text, form, list, ..
    }: &ObjectText<'_>,
    keeps_layout: bool,
) -> Result<String, InputError> {
    let head = &|| input.head(member, list);
    // Loading has read the heads if there are items without a kind or `apiVersion`.
    let inherited = input.known_head(member, list).and_then(Head::item_type);
    let is_row =
        inherited.is_some_and(|(_, version)| ApiGroup::of(version).is_some()) || names_group(text);
    let mut fates = Vec::new();
    if is_row {
        for object in objects(text, form, head)? {
            fates.push((fate(dump, &object), object));
        }
        let untouched = fates.iter().all(|(f, _)| matches!(f, Fate::Keep));
        if untouched && keeps_layout {
            return Ok(text.to_owned());
        }
    } else if keeps_layout {
        return Ok(text.to_owned());
    } else {
        fates.extend(
            objects(text, form, head)?
                .into_iter()
                .map(|o| (Fate::Keep, o)),
        );
    }
    let mut out = String::new();
    for (fate, object) in fates {
        let object = match fate {
            _ if !object.contains_key("kind") || !object.contains_key("apiVersion") => continue,
            Fate::Drop => continue,
            Fate::Keep => object,
            Fate::Replace(object) => object,
        };
        if form == TextFormat::Document && keeps_layout && !out.is_empty() {
            out.push_str("---\n");
        }
        out.push_str(&match (form, keeps_layout) {
            (TextFormat::Entry(column), true) => yaml_entry(&object, column)?,
            (TextFormat::Document, true) => {
                yaml_serde::to_string(&object).map_err(|e| InputError::syntax(1, e.to_string()))?
            }
            _ => yaml_entry(&object, 0)?,
        });
    }
    Ok(out)
}

/// Formats an object as an entry of a YAML list whose dash is at `column`.
fn yaml_entry(object: &Map<String, Value>, column: usize) -> Result<String, InputError> {
    let text =
        yaml_serde::to_string(&[object]).map_err(|e| InputError::syntax(1, e.to_string()))?;
    if column == 0 {
        return Ok(text);
    }
    let pad = " ".repeat(column);
    Ok(text
        .lines()
        .map(|l| {
            if l.is_empty() {
                "\n".into()
            } else {
                format!("{pad}{l}\n")
            }
        })
        .collect())
}

fn fate(dump: &Dump, object: &Map<String, Value>) -> Fate {
    let text_field = |field: &str| {
        object
            .get(field)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let Some(group) = ApiGroup::of(text_field("apiVersion")).filter(|g| Some(*g) == dump.group)
    else {
        return Fate::Keep;
    };
    match text_field("kind") {
        "IPAMBlock" => fate_of::<BlockKind>(dump, object, group),
        "BlockAffinity" => fate_of::<AffinityKind>(dump, object, group),
        "IPAMHandle" => fate_of::<HandleKind>(dump, object, group),
        // Objects of other kinds are never written.
        _ => Fate::Keep,
    }
}

fn fate_of<K: Wire + StoredKind>(
    dump: &Dump,
    object: &Map<String, Value>,
    group: ApiGroup,
) -> Fate {
    let Ok(loaded) = decode::<K>(object.clone(), group) else {
        return Fate::Keep;
    };
    match dump.store.peek::<K>(&loaded.row.key) {
        Some((row, _)) if row.revision == loaded.row.revision => Fate::Keep,
        Some((row, _)) => Fate::Replace(encode(&row, group)),
        // A row that was in the dump twice was never loaded, so its absence is not a deletion.
        None if dump
            .bad
            .iter()
            .any(|b| b.kind == K::kind(group) && b.name == K::object_name(&loaded.row.key)) =>
        {
            Fate::Keep
        }
        None => Fate::Drop,
    }
}
