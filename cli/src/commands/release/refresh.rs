//! Brings the loaded objects up to date before a batch: by a read, or by the changes since one.
//!
//! The changes are fetched only if the last list of a read, usually that of the pods, has taken
//! three seconds or more. That needs the permission to `watch`, and works best from Kubernetes
//! 1.31. With `--unowned`, and while an object cannot be decoded, each batch takes a whole read.
//! Handles are not watched: if one becomes undecodable meanwhile, its leaks are still released, and
//! a note says that its count was not lowered.
//!
//! # Guarantees
//!
//! The changes are never older evidence than a read. They must arrive in less time than the latest
//! list of the last read took, and prove that none is missing. Otherwise the cluster is read again.

use std::time::Duration;

use ipam::error::chain;
use ipam_client::changes::{Gap, Position, WATCH_TIME};
use ipam_inspect::opt_outs::OptOutAnnotations;
use ipam_objects::Update;

use super::{ReleaseArgs, cluster_of};
use crate::Error;
use crate::output::note;
use crate::snapshot::{ClusterClient, Loaded, Read, Source};

/// Reads all objects, and judges them as of the API server's time. While that time is unknown, no
/// allocation counts as old and no deletion as complete.
///
/// Every release starts from such a read, so this refuses all of them while pods are hidden.
pub(super) fn read(cluster: ClusterClient) -> Result<Loaded, Error> {
    let mut loaded = Loaded::read(Source::connected(cluster), Read::ALL_UNCONFIRMED)?;
    if !loaded.pod_access.hidden.is_empty() {
        return Err(Error::Refused(
            "cannot release addresses, because you cannot see the pods in some namespaces and \
             those pods could be using any address. Run the command as a user with permission to \
             list and get all pods"
                .into(),
        ));
    }
    let now = loaded.clock().known_time();
    if now.is_none() {
        note(
            "note: the API server's responses have no Date header, so addresses are not released \
             if the decision depends on the current time",
        );
    }
    loaded.cache.set_time(now);
    Ok(loaded)
}

/// Reads all objects again. Reports are valid only while the datastore stays locked.
fn read_again(mut loaded: Loaded, from_reports: bool) -> Result<Loaded, Error> {
    let before = loaded.information().map(|row| row.revision);
    let loaded = read(loaded.cluster.take().ok_or(Error::NoKubeconfig)?)?;
    if from_reports && loaded.information().map(|row| row.revision) != before {
        return Err(Error::Refused(
            "the datastore was locked or unlocked, or Calico was changed, in the meantime".into(),
        ));
    }
    Ok(loaded)
}

/// Says why the changes do not replace a read.
fn note_gap(cluster: &ClusterClient, gap: &Gap) {
    let why = chain(gap);
    cluster.note_once(format!(
        "note: reading the whole cluster again, because {why}"
    ));
}

/// What is needed to follow the changes since a read.
struct Following {
    position: Position,
    /// The age of the youngest evidence at the end of the read.
    limit: Duration,
    /// The opt-outs without what was recalled from Leases, which are read again for each batch.
    annotations: OptOutAnnotations,
}

impl Following {
    /// Returns the changes up to now.
    fn changes(&mut self, cluster: &ClusterClient) -> Result<Vec<Update>, Gap> {
        cluster.wait(self.position.advance(&cluster.store, self.limit))
    }

    /// Applies changes to the cache and the opt-outs.
    fn apply(&mut self, updates: Vec<Update>, mut loaded: Loaded) -> Loaded {
        for update in updates {
            if let Update::OptOut(kind, name, says) = &update {
                self.annotations.put(*kind, name, says.clone());
            }
            update.apply(&mut loaded.cache);
        }
        loaded.opt_outs.clone_from(&self.annotations);
        let now = loaded.clock().known_time();
        loaded.cache.set_time(now);
        loaded
    }
}

/// Brings the loaded objects up to date, once for each batch.
pub(super) struct Refresher<'a> {
    args: &'a ReleaseArgs,
    following: Option<Following>,
}

impl<'a> Refresher<'a> {
    pub(super) fn new(args: &'a ReleaseArgs) -> Self {
        Self {
            args,
            following: None,
        }
    }

    /// Updates the cache and the opt-outs of annotations, but maybe not the stored rows.
    /// `is_last` tells that no further batch follows.
    pub(super) fn refresh(&mut self, loaded: Loaded, is_last: bool) -> Result<Loaded, Error> {
        let cluster = cluster_of(&loaded)?;
        if let Some(following) = &mut self.following {
            match following.changes(cluster) {
                Ok(updates) => return Ok(following.apply(updates, loaded)),
                Err(gap) => note_gap(cluster, &gap),
            }
        }
        // `--unowned` depends on Services, whose changes are not followed.
        let position = if is_last || self.args.unowned {
            None
        } else {
            Some(cluster.wait(Position::now(&cluster.store)))
        };
        let loaded = self.read(loaded)?;
        self.following = position.and_then(|position| self.follow(&loaded, position));
        Ok(loaded)
    }

    /// Reads all objects again.
    pub(super) fn read(&mut self, loaded: Loaded) -> Result<Loaded, Error> {
        self.following = None;
        read_again(loaded, !self.args.from_report.is_empty())
    }

    /// Starts to follow a read that has just ended, unless another read would be better: it is
    /// faster than a watch, or must find the handles that refer to an undecodable object.
    fn follow(&self, loaded: &Loaded, position: Result<Position, Gap>) -> Option<Following> {
        let assumed = self.args.assume_read_takes.and_then(|t| t.to_std().ok());
        let limit = assumed.unwrap_or_else(|| loaded.dump.age());
        if limit < WATCH_TIME || !loaded.dump.bad.is_empty() {
            return None;
        }
        let cluster = loaded.cluster.as_ref()?;
        Some(Following {
            position: position.inspect_err(|gap| note_gap(cluster, gap)).ok()?,
            limit,
            annotations: loaded.opt_outs.clone(),
        })
    }
}
