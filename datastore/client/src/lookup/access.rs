//! Whether the pods that a list lacks are gone, or only hidden from this user.
//!
//! A proxy that enforces roles may remove pods from a list, and still answer with success. It
//! refuses a read of such a pod by its name.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use ipam::StoreError;
use ipam_objects::group::ApiGroup;
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;

use super::many::AT_ONCE;
use crate::connection::Connection;
use crate::object::{Name, path_of};
use crate::response::Purpose;

/// The name of one pod of each namespace.
#[derive(Debug, Default)]
pub struct PodSample(BTreeMap<String, String>);

impl PodSample {
    /// Adds a pod, unless its namespace has one.
    pub fn add(&mut self, (namespace, name): (&str, &str)) {
        if !namespace.is_empty() && !name.is_empty() && !self.0.contains_key(namespace) {
            self.0.insert(namespace.into(), name.into());
        }
    }
}

/// What reads by name show about the pods that a list lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodAccess {
    /// The namespaces whose pods the user may not read, unlike others.
    pub hidden: BTreeSet<String>,
    /// The namespaces for which the read has failed.
    pub unanswered: BTreeSet<String>,
    /// Whether the reads have shown nothing, as for a user who may list pods, but get none.
    pub is_unconfirmed: bool,
}

#[derive(PartialEq, Eq)]
enum Answer {
    Permitted,
    Forbidden,
    Failed,
}

impl PodAccess {
    /// Returns whether the list may lack running pods, which may use any address.
    pub fn is_doubtful(&self) -> bool {
        self.is_unconfirmed || !self.hidden.is_empty()
    }

    /// Reads the pods that are `missing` in a list. If all are refused, it tries `listed` ones.
    pub async fn probe(connection: &Connection, missing: PodSample, listed: PodSample) -> Self {
        let missing = Vec::from_iter(missing.0);
        let answers = ask_all(connection, &missing).await;
        let mut access = Self {
            hidden: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            is_unconfirmed: answers.contains(&Answer::Failed),
        };
        for ((namespace, _), answer) in missing.into_iter().zip(&answers) {
            if *answer == Answer::Forbidden {
                access.hidden.insert(namespace);
            } else if *answer == Answer::Failed {
                access.unanswered.insert(namespace);
            }
        }
        if access.hidden.is_empty() || answers.contains(&Answer::Permitted) {
            return access;
        }
        let listed = Vec::from_iter(listed.0.into_iter().take(AT_ONCE));
        if !ask_all(connection, &listed)
            .await
            .contains(&Answer::Permitted)
        {
            access.hidden.clear();
            access.is_unconfirmed = true;
        }
        access
    }
}

async fn ask_all(connection: &Connection, pods: &[Name]) -> Vec<Answer> {
    let mut answers = Vec::new();
    for pods in pods.chunks(AT_ONCE) {
        let mut reads = Vec::new();
        for pod in pods {
            reads.push(ask(connection, pod));
        }
        answers.extend(join_all(reads).await);
    }
    answers
}

async fn ask(connection: &Connection, pod: &Name) -> Answer {
    let (kind, all) = place(ResourceKind::Pod, ApiGroup::V3);
    let answer = connection.recheck(kind, &path_of(&all, pod)).await;
    match answer.into_result(Purpose::Get, kind) {
        Ok(_) | Err(StoreError::Absent) => Answer::Permitted,
        Err(StoreError::Forbidden(_)) => Answer::Forbidden,
        Err(_) => Answer::Failed,
    }
}
