//! The methods of Calico's `Interface`, in terms of this library.

use std::fmt::Debug;
use std::str::FromStr;

use ipam::affinity::{HostRelease, ReleaseConditions};
use ipam::assign::EnsureBlock;
use ipam::block::{BlockError, HostReserve};
use ipam::clock::SimClock;
use ipam::model::BlockKind;
use ipam::owners::{OwnerRef, OwnerUpdate, Side};
use ipam::pools::PoolError;
use ipam::{
    AssignIp, Attrs, AutoAssign, Config, Datastore, Error, Family, HandleId, Ipam, Outcome,
    Release, Table, Use,
};
use ipam_accounting::tracker::Counts;
use serde_json::{Value, json};

type Answer = Result<Value, Error>;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn number(value: &Value) -> u32 {
    value.as_u64().unwrap_or_default() as u32
}

pub fn parsed<T: FromStr<Err: Debug>>(value: &Value) -> T {
    text(value).parse().expect("valid")
}

pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn attrs(value: &Value) -> Attrs {
    serde_json::from_value(value.clone()).unwrap_or_default()
}

fn texts<T: ToString>(all: &[T]) -> Value {
    all.iter().map(T::to_string).collect()
}

fn sorted<T: ToString>(all: &[T]) -> Value {
    let mut all = Vec::from_iter(all.iter().map(T::to_string));
    all.sort();
    all.into()
}

/// Returns the argument for one family, such as `pools4`.
fn of_family<'a>(args: &'a Value, name: &str, family: Family) -> &'a Value {
    &args[format!("{name}{}", family.number())]
}

fn reserve(args: &Value, family: Family) -> Option<HostReserve> {
    let given = of_family(args, "reserve", family);
    given.is_object().then(|| HostReserve {
        first: number(&given["first"]),
        last: number(&given["last"]),
        handle: text(&given["handle"]).into(),
        note: text(&given["note"]).into(),
    })
}

fn pools(args: &Value, family: Family) -> Vec<ipnet::IpNet> {
    list(of_family(args, "pools", family)).map(parsed).collect()
}

fn side(given: &Value) -> Side {
    let owner = |owner: &Value| OwnerRef {
        namespace: text(&owner["namespace"]).into(),
        name: text(&owner["name"]).into(),
    };
    Side {
        set: given.get("set").map(attrs),
        clear: given["clear"] == true,
        expect: given.get("expect").map(owner),
        expect_empty: given["expectEmpty"] == true,
    }
}

/// Returns the class under which the recording has an error.
fn class(error: &Error) -> String {
    let name = match error {
        Error::InBlock(_, e) | Error::Claim(_, e) | Error::Release(_, e) => return class(e),
        Error::InvalidConfig(why) if why.contains("Windows") => "windows-needs-strict",
        Error::StrictAffinityRequired => "windows-needs-strict",
        Error::InvalidConfig(_) => "invalid-config",
        Error::InvalidArgument(_)
        | Error::Name(_)
        | Error::Block(BlockError::ReserveTooLarge(..)) => "bad-argument",
        Error::Pool(PoolError::WrongFamily(..)) => "wrong-family",
        Error::Pool(PoolError::Unknown(_)) => "unknown-pool",
        Error::Pool(PoolError::NoQualifiedPool(why)) if why.starts_with("no block is free") => {
            "no-free-block"
        }
        Error::Pool(PoolError::NoQualifiedPool(_)) => "no-qualified-pool",
        Error::Pool(PoolError::NoneForNode(_)) => "no-pool-for-node",
        Error::Pool(PoolError::UseNotAllowed { .. }) => "use-not-allowed",
        Error::Pool(PoolError::NotInPool(_)) | Error::NotInPool(_) => "not-in-pool",
        Error::Block(BlockError::NotOwner(..)) => "not-block-owner",
        Error::NodeNotFound(_) | Error::HandleNotFound(_) | Error::NotAssigned(_) => "not-found",
        Error::HandleFull(_) | Error::HandleHasOthers(..) => "handle-full",
        Error::AutoAllocateDisabled => "auto-allocate-off",
        Error::InCooldown(_) => "cooling",
        Error::AlreadyAssigned(_) => "already-assigned",
        Error::OtherOwner(..) => "other-owner",
        Error::OtherHandle(..) => "other-handle",
        Error::BlockLimit(_) => "block-limit",
        Error::SmallerThanBlock(..) => "smaller-than-block",
        Error::NotEmpty(_) => "not-empty",
        other => return format!("other:{other:?}"),
    };
    name.into()
}

/// Returns whether a result is the recorded one, which has no empty members, and of a utilization
/// only the counts that its version of Calico knows.
pub fn agree(got: &Value, want: &Value) -> bool {
    let is_empty = |value: &Value| [json!(null), json!([]), json!({})].contains(value);
    let (Value::Object(ours), Value::Object(theirs)) = (got, want) else {
        return got == want || is_empty(got) && is_empty(want);
    };
    let is_count = |key: &str| ["capacity", "available", "inUse", "reserved"].contains(&key);
    let mut keys = theirs
        .keys()
        .chain(ours.keys().filter(|key| !is_count(key)));
    keys.all(|key| agree(&got[key], &want[key]))
}

pub async fn call<S: Datastore>(ipam: &Ipam<S, SimClock>, args: &Value) -> Value {
    Box::pin(answer(ipam, args))
        .await
        .unwrap_or_else(|e| json!({"error": class(&e)}))
}

async fn answer<S: Datastore>(ipam: &Ipam<S, SimClock>, args: &Value) -> Answer {
    let host = text(&args["host"]);
    let handle = text(&args["handle"]);
    let cidr = &args["cidr"];
    let must_be_empty = args["mustBeEmpty"] == true;
    let all_of = |release: HostRelease| {
        release
            .blocks
            .into_iter()
            .try_for_each(|(_, done)| done.map(drop))
    };
    match text(&args["op"]) {
        "AutoAssign" => return Box::pin(auto_assign(ipam, args)).await,
        "EnsureBlock" => return ensure_block(ipam, args).await,
        "ReleaseIPs" => return release_ips(ipam, args).await,
        "AssignIP" => drop(ipam.assign_ip(&given_address(args)).await?),
        "ReleaseByHandle" => drop(ipam.release_by_handle(&HandleId::new(handle)).await?),
        "UpgradeHost" => drop(ipam.upgrade_host(host).await?),
        "RemoveIPAMHost" => all_of(ipam.remove_host(host).await?)?,
        "ReleaseHostAffinities" => all_of(ipam.release_host(host, must_be_empty).await?)?,
        "ReleaseAffinity" => {
            ipam.release_affinity(parsed(cidr), host, must_be_empty)
                .await?
        }
        "ReleasePoolAffinities" => ipam.release_pool_affinities(parsed(cidr)).await?,
        "ReleaseBlockAffinity" => {
            let block = Table::<BlockKind>::get(ipam.store(), &parsed(cidr)).await?;
            if let Some(owner) = block.and_then(|row| row.value.owner()) {
                let conditions = ReleaseConditions {
                    must_be_empty,
                    ..Default::default()
                };
                ipam.release_block_affinity(&owner, parsed(cidr), conditions)
                    .await?;
            }
        }
        "ClaimAffinity" => {
            let done = ipam.claim_affinity(parsed(cidr), host).await?;
            return Ok(
                json!({"claimed": sorted(&done.claimed), "failed": sorted(&done.of_others)}),
            );
        }
        "GarbageCollectColdIPs" => drop(
            ipam.collect_cold(&ipam.get_config().await?, parsed(cidr))
                .await?,
        ),
        "SetOwnerAttributes" => {
            let update = OwnerUpdate {
                active: side(&args["active"]),
                alternate: side(&args["alternate"]),
            };
            ipam.set_owner_attributes(parsed(&args["ip"]), handle, &update)
                .await?;
        }
        "SetIPAMConfig" => {
            let config = Config {
                strict_affinity: args["strict"] == true,
                auto_allocate_blocks: args["auto"] == true,
                max_blocks_per_host: number(&args["maxBlocks"]),
                vm_address_persistence: args["persist"] != false,
                cooldown_seconds: number(&args["cooldown"]),
            };
            ipam.set_config(&config).await?;
        }
        _ => return query(ipam, args).await,
    }
    Ok(json!({}))
}

async fn query<S: Datastore>(ipam: &Ipam<S, SimClock>, args: &Value) -> Answer {
    Ok(match text(&args["op"]) {
        "GetIPAMConfig" => {
            let config = if args["windows"] == true {
                ipam.get_config_on_windows().await?
            } else {
                ipam.get_config().await?
            };
            json!({"strict": config.strict_affinity, "auto": config.auto_allocate_blocks,
                "maxBlocks": config.max_blocks_per_host, "cooldown": config.cooldown_seconds,
                "persist": config.vm_address_persistence})
        }
        "GetAssignmentAttributes" => {
            let found = ipam.assignment_attributes(parsed(&args["ip"])).await?;
            json!({"handle": found.handle, "active": found.active, "alternate": found.alternate})
        }
        "IPsByHandle" => match ipam.ips_by_handle(text(&args["handle"])).await? {
            Some(ips) => json!({"ips": sorted(&ips)}),
            None => json!({"error": "not-found"}),
        },
        "GetUtilization" => {
            let counts = |c: Counts| {
                json!({"capacity": c.capacity, "available": c.available,
                    "inUse": c.in_use + c.cooling, "reserved": c.reserved})
            };
            let mut all = json!({});
            for pool in ipam.utilization(&[]).await? {
                // Calico does not add up the blocks outside of all pools.
                let mut entry = counts(if pool.name.is_some() {
                    pool.counts
                } else {
                    Counts::default()
                });
                entry["blocks"] = pool
                    .blocks
                    .into_iter()
                    .map(|(cidr, c)| (cidr.to_string(), counts(c)))
                    .collect();
                all[pool.name.unwrap_or_default()] = entry;
            }
            json!({"pools": all})
        }
        other => panic!("{other} is unknown"),
    })
}

fn given_address(args: &Value) -> AssignIp {
    let ip = parsed(&args["ip"]);
    let mut request = AssignIp::new(ip, text(&args["host"]))
        .attrs(attrs(&args["attrs"]))
        .max_per_handle(number(&args["maxPerHandle"]));
    if let Some(handle) = args["handle"].as_str() {
        request = request.handle(handle);
    }
    if let Some(purpose) = args["use"].as_str() {
        request = request.intended_use(purpose);
    }
    if let Some(reserve) = reserve(args, Family::V4) {
        request = request.reserve(reserve);
    }
    request
}

async fn auto_assign<S: Datastore>(ipam: &Ipam<S, SimClock>, args: &Value) -> Answer {
    let mut uses = [Use::Workload, Use::Tunnel, Use::LoadBalancer].into_iter();
    let purpose = uses
        .find(|purpose| args["use"] == purpose.as_str())
        .expect("a use");
    let mut request = AutoAssign::new(text(&args["host"]), purpose)
        .v4(number(&args["num4"]) as usize)
        .v6(number(&args["num6"]) as usize)
        .attrs(attrs(&args["attrs"]))
        .max_blocks(number(&args["maxBlocks"]))
        .max_per_handle(number(&args["maxPerHandle"]));
    if let Some(handle) = args["handle"].as_str() {
        request = request.handle(handle);
    }
    if args["namespace"].is_object() {
        request = request.namespace(attrs(&args["namespace"]));
    }
    if args["windows"] == true {
        request = request.windows();
    }
    for family in [Family::V4, Family::V6] {
        request = request.pools(family, &pools(args, family));
        if let Some(reserve) = reserve(args, family) {
            request = request.reserve(family, reserve);
        }
    }
    let assigned = ipam.auto_assign(&request).await?;
    let [v4, v6] = [assigned.v4, assigned.v6].map(Option::unwrap_or_default);
    let error = v4.stopped.or(v6.stopped).as_ref().map(class);
    Ok(json!({"v4": texts(&v4.ips), "v6": texts(&v6.ips), "error": error}))
}

async fn ensure_block<S: Datastore>(ipam: &Ipam<S, SimClock>, args: &Value) -> Answer {
    let mut request = EnsureBlock::new(text(&args["host"]));
    if args["windows"] == true {
        request = request.windows();
    }
    for family in [Family::V4, Family::V6] {
        request = request.pools(family, &pools(args, family));
        if let Some(reserve) = reserve(args, family) {
            request = request.family(family, reserve);
        }
    }
    let blocks = ipam.ensure_block(&request).await?;
    let [v4, v6] = [blocks.v4, blocks.v6].map(|block| block.map(|cidr| cidr.to_string()));
    Ok(json!({"v4": v4, "v6": v6}))
}

async fn release_ips<S: Datastore>(ipam: &Ipam<S, SimClock>, args: &Value) -> Answer {
    let release = |entry: &Value| {
        let ip = parsed(&entry["ip"]);
        match (entry["seq"].as_i64(), entry["handle"].as_str()) {
            (Some(seq), handle) => Release::exact(ip, handle, seq, None),
            (None, Some(handle)) => Release::of_handle(ip, handle),
            (None, None) => Release::anything(ip),
        }
    };
    let report = ipam
        .release_ips(&Vec::from_iter(list(&args["ips"]).map(release)))
        .await?;
    let mut free = Vec::new();
    let mut error = None;
    for (ip, outcome) in report.outcomes {
        match outcome {
            Outcome::Released => {}
            Outcome::AlreadyFree => free.push(ip),
            Outcome::Stale(_) => error = Some("stale"),
            Outcome::Failed(e) => return Err(e),
            Outcome::Unknown(e) => return Err(e.into()),
        }
    }
    Ok(json!({"unallocated": sorted(&free), "error": error}))
}
