//! Reads what may use or name a pool, for `drain` and `split`.

use ipam::Clock as _;
use ipam::error::chain;
use ipam_client::networks::networks;
use ipam_client::templates::templates;
use ipam_diagnosis::drain::{Drain, DrainInput, Resident, Templates};
use ipam_inspect::{EVERY_SERVICE, Kinds};
use ipam_objects::networks::{Networks, networks_in_files};
use ipam_objects::workloads::POD_TEMPLATE;

use crate::Error;
use crate::args::ClusterArgs;
use crate::known::Known;
use crate::snapshot::{ClusterClient, Loaded, Read, Source};

/// The kinds that are read of a cluster. A Service may use or name a pool without an allocation.
pub(crate) const KINDS: Kinds = Kinds::VERDICTS.with(EVERY_SERVICE);

/// Returns the templates that request pools or addresses.
pub(crate) fn read_templates(loaded: &Loaded, skip_templates: bool) -> Templates {
    let mut known: Vec<_> = loaded.dump.requests.templates().cloned().collect();
    let unread = match &loaded.cluster {
        None if loaded.dump.is_complete(POD_TEMPLATE) => None,
        None => Some(
            "the dump may be missing workload templates that refer to the pool (`ipamctl collect \
             FILE` includes them once a pool is disabled)"
                .into(),
        ),
        Some(_) if skip_templates => Some(String::new()),
        Some(cluster) => match cluster.wait(templates(&cluster.store)) {
            Ok(listed) => {
                known = listed;
                None
            }
            Err(e) => Some(format!("workload templates cannot be read ({})", chain(&e))),
        },
    };
    let are_all = unread.is_none();
    let doubt = match unread {
        Some(why) if !skip_templates => Some(format!(
            "{why}. If you are sure that no template refers to the pool, add --skip-templates"
        )),
        _ => None,
    };
    Templates {
        known,
        are_all,
        doubt,
    }
}

pub(crate) fn read_networks(loaded: &Loaded) -> Result<Networks, Error> {
    Ok(match &loaded.cluster {
        Some(cluster) => cluster.wait(networks(&cluster.store))?,
        None => networks_in_files(&loaded.dump.requests).clone(),
    })
}

/// Returns the objects of a cluster that name a pool, and the kinds that could not be read.
pub(crate) fn objects_naming(
    cluster: &ClusterArgs,
    pool: &str,
) -> Result<(Vec<Resident>, Vec<String>), Error> {
    let read = Read {
        kinds: KINDS,
        ..Read::ALL_UNCONFIRMED
    };
    let loaded = Loaded::read(Source::connected(ClusterClient::connect(cluster)?), read)?;
    let known = Known::of(&loaded, loaded.clock().now());
    let templates = read_templates(&loaded, false);
    let networks = read_networks(&loaded)?;
    let found = Drain::objects_naming(&DrainInput {
        facts: known.facts(),
        dump: &loaded.dump,
        is_live: true,
        pool,
        to: None,
        templates: &templates,
        skip_templates: false,
        networks: &networks,
    })?;
    let mut unread = Vec::from_iter(networks.unread);
    unread.extend((!templates.are_all).then(|| "workloads".into()));
    unread.extend(loaded.were_services_refused().then(|| "Service".into()));
    Ok((found, unread))
}
