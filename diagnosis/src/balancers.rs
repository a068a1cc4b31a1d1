//! Services of the type `LoadBalancer` that have no address, and their full pools.
//!
//! Such pools are small, and often used up on purpose, so a full one needs a person only while a
//! Service has no address. Any other wait is only a note, because the Service may be new, or meant
//! for another provider.

use std::collections::{BTreeMap, BTreeSet};

use ipam::pools::{Enabled, Family, Use, enabled};
use ipam_accounting::inventory::{ServiceFacts, Trust};
use ipam_accounting::plural::quantity;
use ipam_inspect::named_pools::cidrs_of_pools;

use crate::placement::FAMILIES;
use crate::room::{Key, Lack};
use crate::trial::{Change, NewPool, Trial};
use crate::{Affected, Area, Facts, Gap, Problem, ProblemKind, Severity, Step, runbooks};

const KIND: ProblemKind = ProblemKind::LoadBalancerPoolFull;

/// Full pools that are all which some Services may use.
struct Shortage<'a> {
    /// The Services without an address, as `namespace/name`.
    services: Vec<&'a str>,
    /// Whether one of them names the pools in an annotation.
    is_named: bool,
}

/// The shortages of load balancers.
pub(crate) struct Balancers<'a> {
    facts: &'a Facts<'a>,
    shortages: BTreeMap<Key, Shortage<'a>>,
}

impl<'a> Balancers<'a> {
    /// Asks for the next Service of each family, and for those that have no address.
    pub(crate) fn survey(facts: &'a Facts<'a>) -> Self {
        let mut balancers = Self {
            facts,
            shortages: BTreeMap::new(),
        };
        for family in FAMILIES {
            let pools = balancer_pools(facts, family);
            let automatic: Vec<_> = pools.iter().filter(|pool| !pool.pool.manual).collect();
            balancers.shortage_in(family, &automatic);
            for (name, service) in facts.cache.services().iter() {
                if !waits_for(service, family) {
                    continue;
                }
                let cidrs = cidrs_of_pools(facts.pools, &service.annotated_pools);
                let cidrs = cidrs.unwrap_or_default();
                let named: Vec<_> = pools
                    .iter()
                    .filter(|pool| cidrs.contains(&pool.cidr))
                    .collect();
                let usable = if named.is_empty() { &automatic } else { &named };
                if let Some(shortage) = balancers.shortage_in(family, usable) {
                    shortage.services.push(name);
                    shortage.is_named |= !named.is_empty();
                }
            }
        }
        balancers
    }

    /// Records and returns the shortage in some pools, if all of them are full.
    fn shortage_in(&mut self, family: Family, pools: &[&Enabled]) -> Option<&mut Shortage<'a>> {
        let key = Key {
            family,
            pools: pools.iter().map(|pool| pool.name.clone()).collect(),
            lack: Lack::Full,
        };
        if pools.is_empty() || key.usage(self.facts).free > 0 {
            return None;
        }
        Some(self.shortages.entry(key).or_insert(Shortage {
            services: Vec::new(),
            is_named: false,
        }))
    }

    /// Says if Services that were not read may wait.
    pub(crate) fn gap(&self) -> Option<Gap> {
        let full = self.shortages.keys().next()?.are_full();
        let why =
            format!("{full}, and Services that could not be read may be waiting for an address");
        (self.facts.cache.services().trust != Trust::Full).then(|| Gap::new(Area::Pools, why))
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.shortages
            .iter()
            .map(|(key, shortage)| shortage.problem(self.facts, key))
            .chain(self.unexplained_waits())
            .collect()
    }

    /// Returns the note on the waiting Services that Calico may serve, and that no shortage has.
    fn unexplained_waits(&self) -> Option<Problem> {
        let facts = self.facts;
        let pools = FAMILIES
            .map(|family| balancer_pools(facts, family))
            .concat();
        let explained: BTreeSet<&str> = self
            .shortages
            .values()
            .flat_map(|shortage| shortage.services.iter().copied())
            .collect();
        let waiting: Vec<&str> = facts
            .cache
            .services()
            .iter()
            .filter(|(name, service)| lacks_address(service) && !explained.contains(name))
            .filter(|(_, service)| pools.iter().any(|pool| may_serve(facts, pool, service)))
            .map(|(name, _)| name)
            .collect();
        if waiting.is_empty() {
            return None;
        }
        let are = quantity(waiting.len(), "Service is", "Services are");
        let cause = format!("{are} waiting for a load balancer address");
        let check = "if Calico should assign the address, check calico-kube-controllers";
        Some(Problem {
            needs_person: false,
            affected: Affected::of(waiting),
            steps: vec![Step::see(check, runbooks::SERVICES)],
            ..Problem::new(
                ProblemKind::ServiceWaits,
                Area::Pools,
                Severity::Risk,
                cause,
            )
        })
    }
}

impl Shortage<'_> {
    fn problem(&self, facts: &Facts<'_>, key: &Key) -> Problem {
        let problem = if self.services.is_empty() {
            let cause = "the next LoadBalancer Service will not get an address";
            Problem {
                needs_person: false,
                affected: Affected::of(&key.pools),
                ..Problem::new(KIND, Area::Pools, Severity::Risk, cause)
            }
        } else {
            let have = quantity(self.services.len(), "Service has", "Services have");
            let cause = format!("{have} no load balancer address");
            Problem {
                affected: Affected::of(&self.services),
                ..Problem::new(KIND, Area::Pools, Severity::Outage, cause)
            }
        };
        Problem {
            steps: self.steps(facts, key),
            ..problem.with_detail(key.are_full())
        }
    }

    fn steps(&self, facts: &Facts<'_>, key: &Key) -> Vec<Step> {
        let Some(mut trial) = Trial::new(facts) else {
            return Trial::ask_doctor();
        };
        let pool = NewPool::like(&trial, key.family, &key.pools)
            .for_nodes(std::iter::empty(), self.services.len() as u128);
        let naming = format!(
            "if a Service has the annotation projectcalico.org/ipv{1}pools, add pool {0} to that \
             annotation",
            pool.name,
            key.family.number()
        );
        let mut steps = trial.advise(
            Change::AddPool(pool),
            "provides addresses for more LoadBalancer Services",
        );
        if self.is_named {
            steps.push(Step::say(naming));
        }
        steps
    }
}

fn balancer_pools(facts: &Facts<'_>, family: Family) -> Vec<Enabled> {
    let mut pools = enabled(facts.pools, family);
    pools.retain(|pool| pool.pool.allows(Use::LoadBalancer));
    pools
}

/// Returns whether a pool is automatic, or a Service requests it or one of its addresses.
fn may_serve(facts: &Facts<'_>, pool: &Enabled, service: &ServiceFacts) -> bool {
    let names_pool = |entry: &String| {
        cidrs_of_pools(facts.pools, std::slice::from_ref(entry))
            .is_ok_and(|cidrs| cidrs.contains(&pool.cidr))
    };
    let mut addresses = service.annotated_addresses.iter().chain(&service.requested);
    !pool.pool.manual
        || service.annotated_pools.iter().any(names_pool)
        || addresses.any(|ip| pool.cidr.contains(ip))
}

/// Returns whether a load balancer has no address, and is not known to have another provider.
fn lacks_address(service: &ServiceFacts) -> bool {
    service.is_load_balancer
        && !service.has_other_class
        && !service.has_host_name
        && service.ingress.is_empty()
}

/// Returns whether a Service waits for Calico to give it any address of a family. Its cluster IPs
/// show its families.
fn waits_for(service: &ServiceFacts, family: Family) -> bool {
    let has_family = match &service.cluster_ips[..] {
        [] => family == Family::V4,
        ips => ips.iter().any(|ip| Family::of_ip(*ip) == family),
    };
    lacks_address(service) && has_family && service.annotated_addresses.is_empty()
}
