//! The command `split`: replaces a pool by smaller pools with the same settings.
//!
//! Blocks and allocations do not change. A split that was interrupted is finished by running the
//! same command again.

mod warnings;

use std::time::Duration;

use clap::Args;
use ipam::error::chain;
use ipam::model::{Pool, PoolKind};
use ipam::{Freshness, Row, StoreError, Table};
use ipam_client::KubeStore;
use ipam_objects::text::{cidr, integer, one_line, pool_name};
use ipam_objects::wire::{PoolControllers, part_of_pool};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::ClusterArgs;
use crate::datastore_lock::information;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, Item, OutputArgs, note};
use crate::snapshot::ClusterClient;
use crate::watch::pause;
use crate::write_guard::is_our_lock;

/// Usage of the command: the pool and the number can be given in three ways.
pub(crate) const USAGE: &str = "ipamctl split [OPTIONS] <POOL> <NUMBER>\n       \
                         ipamctl split [OPTIONS] <NUMBER> --name <POOL>\n       \
                         ipamctl split [OPTIONS] <NUMBER> --cidr <CIDR>";

/// Arguments of `split`.
#[derive(Debug, Args)]
#[command(
    override_usage = USAGE,
    after_long_help = "\
Run `ipamctl lock` before the split and `ipamctl unlock` after it. You cannot split a pool that \
     the Tigera operator manages. Add other pools and use `ipamctl drain NAME` instead."
)]
pub struct SplitArgs {
    /// Pool name and number of parts, which must be a power of two.
    #[arg(value_names = ["POOL", "NUMBER"], num_args = 1..=2, required = true,
        allow_negative_numbers = true)]
    pub pool_and_number: Vec<String>,

    /// Name of the pool to split, if it is not the first argument.
    #[arg(long, value_name = "POOL")]
    pub name: Option<String>,

    /// CIDR of the pool to split, instead of its name.
    #[arg(long, value_name = "CIDR", conflicts_with = "name", value_parser = cidr)]
    pub cidr: Option<IpNet>,

    /// Show the resulting pools without creating them.
    #[arg(long)]
    pub dry_run: bool,

    /// Further opt-outs.
    #[command(flatten)]
    pub opt_outs: OptOutArgs,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// A pool that replaces a part of another one.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct PoolPart {
    /// Name of the pool.
    pub name: String,
    /// CIDR of the pool.
    pub cidr: String,
    /// Whether the pool is disabled, like the pool that was split.
    pub disabled: bool,
    /// Whether the pool exists; false after a dry run.
    pub created: bool,
}

impl Item for PoolPart {
    const KIND: &'static str = "PoolPart";

    fn name(&self) -> String {
        format!("ippool/{}", self.name)
    }
}

/// Maximum number of steps to disable and delete a pool that others change.
const ATTEMPTS: usize = 10;

/// Time between the checks whether Calico has removed its finalizer.
const FINALIZER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const MAX_FINALIZER_CHECKS: u32 = 240;

/// Maximum length of the name of an object.
const MAX_NAME_LENGTH: usize = 253;

fn refused<T>(why: impl Into<String>) -> Result<T, Error> {
    Err(Error::Refused(why.into()))
}

/// The positional arguments, checked.
struct Request {
    /// Name of the pool; `None` if its CIDR is given.
    name: Option<String>,
    /// Number of parts.
    number: u32,
}

/// A pool that is to replace a part of another one.
struct PlannedPart {
    name: String,
    cidr: IpNet,
}

/// What a split has yet to create.
struct Remaining {
    /// The parts that do not exist yet.
    pools: Vec<Row<PoolKind>>,
    /// Whether the parts are disabled.
    disabled: bool,
}

impl SplitArgs {
    fn request(&self) -> Result<Request, Error> {
        let (pool, number) = match self.pool_and_number.as_slice() {
            [number] => (self.name.as_deref(), number),
            [pool, number] if self.name.is_none() && self.cidr.is_none() => {
                (Some(pool.as_str()), number)
            }
            _ => {
                return refused(
                    "the pool is specified twice. Use only one of the POOL argument, --name and \
                     --cidr",
                );
            }
        };
        let pool = pool.map(pool_name).transpose().map_err(Error::Refused)?;
        if pool.is_none() && self.cidr.is_none() {
            return refused("no pool is specified. Add the pool name or --cidr");
        }
        match integer::<u32>(number) {
            Ok(parts) if parts >= 2 && parts.is_power_of_two() => Ok(Request {
                name: pool,
                number: parts,
            }),
            _ => refused(format!(
                "{number:?} is not a valid number of parts. Use a power of two, such as 2, 4 or 8"
            )),
        }
    }
}

/// Returns the names and CIDRs of the parts of a pool.
///
/// # Errors
/// The parts would be smaller than a block.
fn plan_parts(name: &str, pool: &Pool, number: u32) -> Result<Vec<PlannedPart>, Error> {
    let Ok(cidr) = &pool.cidr else {
        return refused(format!("the CIDR of pool {name} is invalid"));
    };
    let prefix = u32::from(cidr.prefix_len()) + number.trailing_zeros();
    let smallest = pool.block_size.min(cidr.max_prefix_len());
    let Some(prefix) = u8::try_from(prefix)
        .ok()
        .filter(|prefix| *prefix <= smallest)
    else {
        return refused(format!(
            "{number} parts of {cidr} would be smaller than a block (/{})",
            pool.block_size
        ));
    };
    let digits = (number - 1).to_string().len();
    let mut kept = name.len().min(MAX_NAME_LENGTH - "split--".len() - digits);
    while !name.is_char_boundary(kept) {
        kept -= 1;
    }
    let subnets = cidr
        .subnets(prefix)
        .map_err(|e| Error::Refused(e.to_string()))?;
    Ok((0..number)
        .zip(subnets)
        .map(|(i, cidr)| PlannedPart {
            name: format!("split-{}-{i}", &name[..kept]),
            cidr,
        })
        .collect())
}

fn find_by_name_or_cidr(
    pools: &[Row<PoolKind>],
    name: Option<&str>,
    cidr: Option<IpNet>,
) -> Option<Row<PoolKind>> {
    let is_wanted = |row: &&Row<PoolKind>| match name {
        Some(name) => row.key == name,
        None => row.value.cidr.as_ref().ok() == cidr.map(|cidr| cidr.trunc()).as_ref(),
    };
    pools.iter().find(is_wanted).cloned()
}

/// Runs the command.
///
/// # Errors
/// An argument is invalid, the datastore is not locked, or a pool cannot be written.
pub(crate) fn run(args: &SplitArgs) -> Result<CommandResult, Error> {
    let Request { name, number } = args.request()?;
    let cluster = ClusterClient::connect_to_write(&args.cluster, args.dry_run)?;
    run_on(&cluster, args, name.as_deref(), number).map_err(|e| {
        if args.dry_run {
            e
        } else {
            with_lock_reminder(&cluster, e)
        }
    })
}

/// Adds to an error that the datastore is still locked, if it is.
fn with_lock_reminder(cluster: &ClusterClient, e: Error) -> Error {
    let advice = match information(cluster) {
        Ok(row) if is_our_lock(&row) => " until you run `ipamctl unlock`",
        Ok(row) if row.value.ready == Some(false) => "",
        _ => return e,
    };
    Error::Refused(format!(
        "{}. The datastore remains locked{advice}",
        chain(&e)
    ))
}

fn run_on(
    cluster: &ClusterClient,
    args: &SplitArgs,
    name: Option<&str>,
    number: u32,
) -> Result<CommandResult, Error> {
    let list = Table::<PoolKind>::list(&cluster.store, &(), Freshness::Latest);
    let pools = cluster.wait(list)?.rows;
    let Some(pool) = find_by_name_or_cidr(&pools, name, args.cidr) else {
        let wanted = name.map_or_else(
            || args.cidr.map_or_else(String::new, |cidr| cidr.to_string()),
            str::to_owned,
        );
        return refused(format!("unable to find IP pool {wanted}"));
    };
    if PoolControllers::of(&pool).tigera_operator {
        return refused(format!(
            "the Tigera operator manages pool {0} and would undo the split. Do not split its \
             entry in the Installation either. Instead, add other pools and run \
             `ipamctl drain {0}`",
            pool.key
        ));
    }
    let parts = plan_parts(&pool.key, &pool.value, number)?;
    let remaining = remaining_parts(&pools, &pool, &parts)?;
    if args.opt_outs.excludes_pool(cluster, &pool.key)? {
        note(opt_out_warning(&pool.key, &parts));
    }
    warnings::before_split(cluster, &args.cluster, &pool.key);
    if !args.dry_run {
        // This comes last, so that nobody locks the datastore in vain.
        if information(cluster)?.value.ready != Some(false) {
            return refused("the datastore is not locked. Run `ipamctl lock` first");
        }
        cluster.wait(split(&cluster.store, &pool, &remaining.pools))?;
    }
    let parts = parts.into_iter().map(|part| PoolPart {
        name: part.name,
        cidr: part.cidr.to_string(),
        disabled: remaining.disabled,
        created: !args.dry_run,
    });
    let parts: Vec<PoolPart> = parts.collect();
    let text = args.output.render(&parts, |_| text(&pool.key, &parts))?;
    Ok(CommandResult::done(text))
}

/// Returns the warning for a pool that the configuration of an operator excludes by its name.
fn opt_out_warning(pool: &str, parts: &[PlannedPart]) -> String {
    let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    format!(
        "warning: the split deletes pool {pool}, which is listed in the operator's optOut.pools. \
         To keep its addresses excluded from releases, add the new pools ({}) to optOut.pools \
         before you remove the old entry",
        names.join(", ")
    )
}

fn text(pool: &str, parts: &[PoolPart]) -> String {
    let done = parts.iter().all(|part| part.created);
    let (verb, created) = if done {
        ("was successfully", "Created")
    } else {
        ("would be", "Would create")
    };
    let pool = one_line(pool);
    let number = parts.len();
    let mut text = format!("IP Pool {pool} {verb} split into {number} smaller pools.\n");
    for PoolPart { name, cidr, .. } in parts {
        text += &format!("{created} {} with CIDR {cidr}.\n", one_line(name));
    }
    if parts.iter().any(|part| part.disabled) {
        text += "The new pools are disabled, like the old pool.\n";
    }
    if done {
        text += "If you locked the datastore for the split, run `ipamctl unlock`.\n";
    }
    text
}

/// Returns the parts that do not exist yet, and whether the parts are disabled. Those of a disabled
/// pool are, unless an interrupted split has already created an enabled one: calicoctl disables the
/// pool before it creates the parts.
///
/// # Errors
/// Another pool has the name of a part.
fn remaining_parts(
    pools: &[Row<PoolKind>],
    pool: &Row<PoolKind>,
    parts: &[PlannedPart],
) -> Result<Remaining, Error> {
    let mut disabled = pool.value.disabled;
    let mut missing = Vec::new();
    for PlannedPart { name, cidr } in parts {
        let Some(there) = pools.iter().find(|row| row.key == *name) else {
            missing.push(part_of_pool(pool, name, *cidr));
            continue;
        };
        if there.value.cidr.as_ref() != Ok(cidr) {
            return refused(format!("pool {name} already exists with a different CIDR"));
        }
        if there.value.deleting || there.value.disabled && !pool.value.disabled {
            return refused(format!(
                "pool {name} exists, but it is disabled or being deleted"
            ));
        }
        disabled &= there.value.disabled;
    }
    let missing = missing.into_iter();
    let missing = missing.map(|part| with_disabled(part, disabled));
    Ok(Remaining {
        pools: missing.collect(),
        disabled,
    })
}

/// Creates the parts of a pool, then deletes the pool. Until all parts exist, the pool stays as it
/// is, so an interrupted split takes no addresses from the cluster. If a part cannot be created,
/// removes the parts that this call has created.
async fn split(
    store: &KubeStore,
    pool: &Row<PoolKind>,
    missing: &[Row<PoolKind>],
) -> Result<(), Error> {
    let mut created = Vec::new();
    for part in missing {
        let name = &part.key;
        match create_pool(store, part).await {
            Ok(row) if is_as_sent(part, &row) => created.push(row),
            Ok(row) => {
                created.push(row);
                let why = format!("the API server changed the settings of pool {name}");
                return undo_and_fail(store, &created, &why).await;
            }
            Err(StoreError::Unavailable(why)) => {
                return refused(format!(
                    "could not confirm that pool {name} was created: {why}. Run the command \
                     again to finish the split"
                ));
            }
            Err(e) => {
                let why = format!("failed to create pool {name}: {}", chain(&e));
                return undo_and_fail(store, &created, &why).await;
            }
        }
    }
    disable_and_delete(store, pool).await.or_else(|e| {
        refused(format!(
            "the new pools exist, but pool {} could not be deleted: {}. Run the command again to \
             finish the split",
            pool.key,
            chain(&e)
        ))
    })
}

/// Returns whether the server has stored the settings of a new pool. Calico may have set its
/// condition since.
fn is_as_sent(sent: &Row<PoolKind>, stored: &Row<PoolKind>) -> bool {
    let settings = Pool {
        allocatable: sent.value.allocatable,
        ..stored.value.clone()
    };
    settings == sent.value
}

/// Creates a pool. If the answer is lost, reads whether the pool was created.
async fn create_pool(store: &KubeStore, part: &Row<PoolKind>) -> Result<Row<PoolKind>, StoreError> {
    match store.create_row(part).await {
        Err(StoreError::Unavailable(why)) => {
            let row = Table::<PoolKind>::get(store, &part.key).await?;
            row.filter(|row| row.value.cidr == part.value.cidr)
                .ok_or(StoreError::Unavailable(why))
        }
        done => done,
    }
}

/// Disables a pool and deletes it. Each step starts from the current object: a pool controller may
/// change it at the same time, and a step whose answer is lost may have taken effect.
///
/// Calico removes its finalizer from a disabled pool. A deletion before that would make Calico
/// release the affinities of all blocks, so the deletion names a revision without the finalizer.
async fn disable_and_delete(
    store: &impl Table<PoolKind>,
    pool: &Row<PoolKind>,
) -> Result<(), Error> {
    let mut failed = StoreError::Conflict;
    let mut steps = 0;
    let mut checks = 0;
    while steps < ATTEMPTS {
        let row = match store.get(&pool.key).await? {
            Some(row) if row.uid == pool.uid && row.value.cidr == pool.value.cidr => row,
            Some(_) => return Err(StoreError::Conflict.into()),
            None => return Ok(()),
        };
        if row.value.deleting {
            // Another controller removes its finalizer later.
            note(format_args!("note: pool {} is being deleted", pool.key));
            return Ok(());
        }
        let done = if !row.value.disabled {
            store.update(with_disabled(row, true)).await.map(drop)
        } else if !PoolControllers::of(&row).finalizer {
            store.delete(&row).await
        } else if checks < MAX_FINALIZER_CHECKS {
            checks += 1;
            pause(FINALIZER_CHECK_INTERVAL).await;
            continue;
        } else {
            return refused(
                "the pool is disabled, but Calico did not remove its finalizer within a minute. \
                 Check that calico-kube-controllers is running, and do not delete the pool \
                 manually",
            );
        };
        steps += 1;
        match done {
            Ok(()) | Err(StoreError::Absent) => {}
            Err(e @ (StoreError::Conflict | StoreError::Unavailable(_))) => failed = e,
            Err(e) => return Err(e.into()),
        }
    }
    Err(failed.into())
}

fn with_disabled(pool: Row<PoolKind>, disabled: bool) -> Row<PoolKind> {
    let value = Pool {
        disabled,
        ..pool.value
    };
    Row { value, ..pool }
}

/// Removes the pools that were created, and returns an error with `why` and the resulting state.
async fn undo_and_fail(
    store: &KubeStore,
    created: &[Row<PoolKind>],
    why: &str,
) -> Result<(), Error> {
    for row in created {
        if let Err(e) = disable_and_delete(store, row).await {
            return refused(format!(
                "{why}. The changes could not be undone ({}). Run the command again to finish \
                 the split",
                chain(&e)
            ));
        }
    }
    refused(format!("{why}. The original pool was not changed"))
}

#[cfg(test)]
mod tests {
    use ipam::MemStore;
    use ipam::model::Allocatable;
    use ipam::store::{Extra, Revision, Uid};

    use super::*;

    fn pool(cidr: &str, block_size: u8) -> Pool {
        Pool {
            cidr: Ok(cidr.parse().expect("a CIDR")),
            block_size,
            node_selector: "all()".into(),
            namespace_selector: String::new(),
            allowed_uses: Vec::new(),
            manual: false,
            disabled: false,
            deleting: false,
            allocatable: Allocatable::Unstated,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pool_is_deleted_only_after_calico_has_removed_its_finalizer() {
        let finalizer = r#"{"metadata": {"finalizers": ["projectcalico.org/ippool-finalizer"]}}"#;
        let row = |key: &str, cidr| Row::<PoolKind> {
            key: key.into(),
            value: pool(cidr, 26),
            revision: Revision("1".into()),
            uid: Uid(key.into()),
            extra: Extra::new(finalizer),
        };
        let store = MemStore::new();
        let old = row("old", "10.0.0.0/24");
        store.put(old.clone(), false);
        store.put(row("other", "10.0.1.0/24"), false);
        let pools = || -> Vec<(String, bool)> {
            let rows = store.rows::<PoolKind>().into_iter();
            rows.map(|row| (row.key, row.value.disabled)).collect()
        };
        let error = disable_and_delete(&store, &old)
            .await
            .expect_err("gives up");
        assert!(error.to_string().contains("finalizer"), "{error}");
        assert_eq!(pools(), [("old".into(), true), ("other".into(), false)]);

        let calico = async {
            pause(Duration::from_secs(50)).await;
            let row = Row {
                extra: Extra::NONE,
                ..with_disabled(old.clone(), true)
            };
            assert_eq!(pools().len(), 2);
            store.put(row, false);
        };
        let (removed, ()) = futures::join!(disable_and_delete(&store, &old), calico);
        removed.expect("removed");
        assert_eq!(pools(), [("other".into(), false)]);
    }

    #[test]
    fn parts_are_not_smaller_than_a_block_and_have_valid_names() {
        let pool = pool("10.0.1.0/24", 27);
        assert!(
            plan_parts("p", &pool, 16).is_err(),
            "/28 is smaller than /27"
        );
        assert_eq!(plan_parts("p", &pool, 8).expect("fits").len(), 8);
        let wide = Pool {
            block_size: 30,
            ..pool
        };
        let names: std::collections::BTreeSet<String> = plan_parts(&"n".repeat(253), &wide, 16)
            .expect("fits")
            .into_iter()
            .map(|part| part.name)
            .collect();
        assert_eq!(names.len(), 16);
        assert!(names.iter().all(|name| name.len() <= 253));
    }
}
