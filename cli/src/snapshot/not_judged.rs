//! What a command could not judge. Its last line says so: a check that could not be made must not
//! read as a clean result.

use ipam_accounting::Inventory;
use ipam_accounting::plural::quantity;
use ipam_objects::networks::networks_in_files;
use ipam_objects::services;
use ipam_objects::text::any_of;

use super::Loaded;
use crate::output::{CommandResult, OutputArgs, OutputFormat, Screen, note};

/// What a command could not judge, as noun phrases.
#[derive(Clone, Debug, Default)]
pub(crate) struct NotJudged(pub Vec<String>);

impl NotJudged {
    /// The kinds that an audit compares.
    pub(crate) const AUDITED: &[&str] = &[
        "Pod",
        "Node",
        "IPAMBlock",
        "BlockAffinity",
        "IPAMHandle",
        "IPPool",
    ];

    /// Adds the comparison of pools with the addresses of Services.
    pub(crate) fn add_cluster_ips(&mut self) {
        let phrase = "whether pools contain Service cluster IPs";
        self.0.push(phrase.into());
    }

    /// Returns the sentence that ends a result; `None` if everything was judged.
    pub(crate) fn sentence(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| format!("Not evaluated: {}.", self.0.join("; ")))
    }

    /// Ends a result for people with the sentence. Other formats stay as they are.
    pub(crate) fn append_to(
        &self,
        mut result: CommandResult,
        output: &OutputArgs,
    ) -> CommandResult {
        if let Some(sentence) = self.sentence()
            && matches!(output.output, OutputFormat::Table | OutputFormat::Wide)
        {
            result.text += &Screen::of(output).fold(&sentence, 0);
        }
        result
    }
}

/// Returns a note for each list of a cluster that is empty although allocations name its objects.
pub(super) fn notes_on_empty_lists(cache: &Inventory) -> Vec<String> {
    let empty = cache.empty_kinds();
    let note = |noun: &str| {
        format!(
            "the API server returned no {noun}s, although allocations refer to some, so the status \
             of those addresses is unknown. Check that the API server, and any proxy in front of \
             it, returns all {noun}s"
        )
    };
    let pods = empty.pods.then(|| note("pod"));
    let nodes = empty.nodes.then(|| note("node"));
    pods.into_iter().chain(nodes).collect()
}

impl Loaded {
    /// Returns what a command that relies on all objects of these kinds cannot judge.
    pub(crate) fn not_judged(&self, kinds: &[&str]) -> NotJudged {
        let mut phrases = Vec::new();
        let lacking: Vec<&str> = kinds.iter().copied().filter(|k| self.may_lack(k)).collect();
        if !lacking.is_empty() {
            let why = match self.cluster {
                Some(_) => "because the cluster returned none",
                None => "which may be missing from the dump",
            };
            let lacking = any_of(&lacking);
            phrases.push(format!("anything that depends on {lacking} objects, {why}"));
        }
        let bad = self.dump.bad.iter();
        let bad = bad.filter(|object| kinds.contains(&object.kind.as_str()));
        if let count @ 1.. = bad.count() {
            let objects = quantity(count, "object", "objects");
            phrases.push(format!(
                "anything that depends on {objects} that cannot be decoded"
            ));
        }
        NotJudged(phrases)
    }

    /// Does the same as [`Self::not_judged`] for a command that also asks whether nodes get
    /// addresses.
    pub(crate) fn not_judged_with_config(&self, kinds: &[&str]) -> NotJudged {
        let mut not_judged = self.not_judged(kinds);
        if self.known_config().is_none() {
            let phrase = "anything that depends on the IPAM configuration, which is unknown";
            not_judged.0.push(phrase.into());
        }
        not_judged
    }

    /// Prints a note if counts of addresses leave out blocks, which then look free.
    pub(crate) fn note_undecodable_blocks(&self) {
        let blocks = self.dump.bad.iter().filter(|bad| bad.kind == "IPAMBlock");
        if let count @ 1.. = blocks.count() {
            note(format_args!(
                "note: the figures omit the addresses in {} that cannot be decoded. For details, \
                 run `ipamctl check`",
                quantity(count, "block", "blocks")
            ));
        }
    }

    /// Returns whether a read of all Services was refused, now or when the dump was collected.
    pub(crate) fn were_services_refused(&self) -> bool {
        match self.cluster {
            Some(_) => !self.dump.is_complete(services::KIND),
            None => networks_in_files(&self.dump.requests)
                .unread
                .contains(services::KIND),
        }
    }

    fn may_lack(&self, kind: &str) -> bool {
        let missing = self.dump.missing;
        let has_gap = || self.dump.gaps().contains(&kind);
        match kind {
            // A narrow read has the pods and the node that its question is about.
            "Pod" | "Node" if self.is_narrow() => false,
            "Pod" => has_gap() || self.cache.empty_kinds().pods,
            "Node" => has_gap() || self.cache.empty_kinds().nodes,
            "IPAMBlock" => missing.blocks,
            "BlockAffinity" => missing.affinities,
            "IPAMHandle" => missing.handles,
            "IPPool" => missing.pools,
            _ => has_gap(),
        }
    }
}
