//! The choice of the API group whose rows are loaded. A dump has objects of both groups if Calico's
//! API server shows some of the v1 objects in v3, and after Calico's migration to v3.
//!
//! If the chosen group has no pools in the dump, the pools of the other group are used. Other missing
//! objects, such as settings, are taken only from `projectcalico.org/v3`, and only if the dump has no
//! blocks or handles in that group. In that case they are the API server's view of the current
//! objects, whereas a copy left by a migration would be outdated.

use std::collections::BTreeSet;
use std::io::BufRead as _;

use ipam_objects::group::ApiGroup;
use ipam_objects::migration::{Migration, Readiness, migration_state};
use ipam_objects::wire::stored_kinds;
use memchr::memmem::Finder;
use serde_json::Value;

use crate::error::DumpError;
use crate::input::piece::Piece;
use crate::input::stream::Stream;
use crate::objects::objects;
use crate::source::Input;

const GROUPS: [ApiGroup; 2] = [ApiGroup::V1, ApiGroup::V3];

/// Resources that Calico's API server does not show, so that they exist only where they are stored.
const STORED: [&str; 2] = ["ipamblocks", "ipamhandles"];

/// Returns the resource of a kind that is used, by its name in v1.
fn resource(kind: &str, group: ApiGroup) -> Option<&'static str> {
    let at = stored_kinds(group).iter().position(|(k, _)| *k == kind)?;
    Some(stored_kinds(ApiGroup::V1)[at].1)
}

/// Returns whether objects of a kind are used.
pub(crate) fn is_used(kind: &str, group: ApiGroup) -> bool {
    resource(kind, group).is_some()
}

/// What the inputs contain of one API group.
#[derive(Debug, Default)]
struct Contents {
    resources: BTreeSet<&'static str>,
    readiness: Readiness,
}

impl Contents {
    fn has_blocks_or_handles(&self) -> bool {
        STORED.iter().any(|name| self.resources.contains(name))
    }

    /// Returns whether the text of an object may add something. This saves the parsing of all but
    /// the first object of a kind.
    fn may_grow(&self, text: &str, group: ApiGroup) -> bool {
        let is_new = |kind: &str| {
            kind == "ClusterInformation"
                || resource(kind, group).is_some_and(|name| !self.resources.contains(name))
        };
        text.contains(group.api_version())
            && stored_kinds(group)
                .iter()
                .any(|(kind, _)| is_new(kind) && text.contains(kind))
    }

    fn add(&mut self, object: &Value, group: ApiGroup) {
        let kind = object["kind"].as_str().unwrap_or_default();
        self.resources.extend(resource(kind, group));
        if kind == "ClusterInformation" && self.readiness == Readiness::Missing {
            self.readiness = Readiness::read(object);
        }
    }
}

/// Returns whether the inputs contain the names of both groups, much faster than parsing could.
fn mention_both_groups(inputs: &[Input]) -> bool {
    let finders = GROUPS.map(|group| Finder::new(group.api_version()));
    let mut found = [false; 2];
    let mut search = |text: &mut Stream<'_>| {
        let mut window = Vec::new();
        while let Ok(chunk @ [_, ..]) = text.fill_buf() {
            // A name may begin in the chunk before.
            window.drain(..window.len().saturating_sub(32));
            window.extend_from_slice(chunk);
            let length = chunk.len();
            text.consume(length);
            for (found, finder) in found.iter_mut().zip(&finders) {
                *found = *found || finder.find(&window).is_some();
            }
            if found == [true; 2] {
                return Err(());
            }
        }
        Ok(())
    };
    inputs.iter().any(|input| {
        let ended = input.texts(|member, preview| match member.text {
            Ok(mut text) if preview.is_wanted => search(&mut text),
            _ => Ok(()),
        });
        ended.is_err()
    })
}

/// Returns what the inputs contain of v1 and of v3. Errors are left to the loading, which knows
/// their places.
fn survey(inputs: &[Input]) -> [Contents; 2] {
    let mut all = <[Contents; 2]>::default();
    for input in inputs {
        input.pieces(|member, piece| {
            let Piece::Object(at) = piece else {
                return;
            };
            let inherits = !at.text.contains("apiVersion") || !at.text.contains("kind");
            let mut groups = all.iter().zip(GROUPS);
            if inherits || groups.any(|(contents, group)| contents.may_grow(at.text, group)) {
                let head = || input.head(member, at.list);
                for object in objects(at.text, at.form, &head).unwrap_or_default() {
                    let object = Value::Object(object);
                    if let Some(group) = object["apiVersion"].as_str().and_then(ApiGroup::of) {
                        all[usize::from(group == ApiGroup::V3)].add(&object, group);
                    }
                }
            }
        });
    }
    all
}

/// An object of another API group than the objects before it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "belongs to {found}, but the objects before it to {chosen}: write the dump with \
     `ipamctl collect FILE`"
)]
pub(crate) struct MixedGroups {
    found: ApiGroup,
    chosen: ApiGroup,
}

/// The API group of the rows.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    group: Option<ApiGroup>,
    /// Resources that are taken from the other group; `None` unless the inputs have both groups.
    borrowed: Option<BTreeSet<&'static str>>,
}

impl Groups {
    /// Chooses the group if the inputs have rows of both, and returns a note that says so.
    /// Otherwise, the first row determines the group.
    ///
    /// # Errors
    /// Both groups have blocks or handles, and nothing shows which of them are current.
    pub(crate) fn choose(inputs: &[Input]) -> Result<(Self, Option<String>), DumpError> {
        let [v1, v3] = if mention_both_groups(inputs) {
            survey(inputs)
        } else {
            Default::default()
        };
        if v1.resources.is_empty() || v3.resources.is_empty() {
            return Ok((Self::default(), None));
        }
        let migration = migration_state(v1.readiness, v3.readiness);
        let group = match (v1.has_blocks_or_handles(), v3.has_blocks_or_handles()) {
            (true, true) if [v1.readiness, v3.readiness] == [Readiness::Missing; 2] => {
                let why = "both API groups have IPAM objects, and only ClusterInformation shows \
                           which of them Calico uses: add the output of `kubectl get \
                           clusterinformations.crd.projectcalico.org,\
                           clusterinformations.projectcalico.org -o yaml`";
                return Err(DumpError::new(&inputs[0].file.name, why));
            }
            // Calico's API server would show v3 as locked, too.
            _ if v1.readiness == Readiness::Locked && migration == Migration::Finished => {
                ApiGroup::V3
            }
            (true, false) => ApiGroup::V1,
            (false, true) => ApiGroup::V3,
            _ => migration.group(),
        };
        // Calico's API server shows the current objects of v1, but a migrated copy is outdated.
        let is_view = group == ApiGroup::V1 && !v3.has_blocks_or_handles();
        let (own, other, name) = match group {
            ApiGroup::V1 => (v1, v3, ApiGroup::V3),
            ApiGroup::V3 => (v3, v1, ApiGroup::V1),
        };
        let borrowed: BTreeSet<&str> = other
            .resources
            .difference(&own.resources)
            .copied()
            .filter(|name| *name == "ippools" || is_view && *name != "blockaffinities")
            .collect();
        let mut note = format!("the dump contains both API groups, and {group} is used");
        if !borrowed.is_empty() {
            let names = Vec::from_iter(borrowed.iter().copied()).join(", ");
            note += &format!(", with the {names} from {name}");
        }
        let groups = Self {
            group: Some(group),
            borrowed: Some(borrowed),
        };
        Ok((groups, Some(note)))
    }

    /// Returns the API group, or `None` if there was no row.
    pub(crate) fn group(&self) -> Option<ApiGroup> {
        self.group
    }

    /// Returns whether an object of a kind that is used is to be loaded.
    ///
    /// # Errors
    /// The object belongs to a second group that [`Self::choose`] has not seen, because escapes
    /// hide its name.
    pub(crate) fn admits(&mut self, kind: &str, group: ApiGroup) -> Result<bool, MixedGroups> {
        let chosen = *self.group.get_or_insert(group);
        match &self.borrowed {
            _ if chosen == group => Ok(true),
            Some(borrowed) => Ok(resource(kind, group).is_some_and(|r| borrowed.contains(r))),
            None => Err(MixedGroups {
                found: group,
                chosen,
            }),
        }
    }
}
