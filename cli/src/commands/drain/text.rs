//! The result of `drain` for people.

use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Affected, Command, Target};

use super::{DrainSummary, DrainVerdict, Remedy, Resident, RoomElsewhere, Step};
use crate::output::{Screen, TextTable, WIDE, number, text as column};
use crate::steps::sentence;

/// Number of shortfalls that are described, unless the format is `wide`.
const DESCRIBED: usize = 5;

/// Number of pods that the column `OBJECT` names.
const NAMED_PODS: usize = 2;

/// Returns the object to which the remedy applies.
fn object(resident: &Resident) -> String {
    if resident.name.is_empty() {
        quantity(resident.members.len(), "node", "nodes")
    } else if resident.kind == "Pod" {
        // If a pod controls other pods, its name would read as an order to delete it.
        let pods = resident.members.iter().map(|name| format!("pod/{name}"));
        Affected::of(pods).phrase(NAMED_PODS)
    } else {
        format!("{}/{}", resident.kind.to_lowercase(), resident.name)
    }
}

fn table(residents: &[Resident], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("NAMESPACE", 0),
        column("OBJECT", 0),
        number("ADDRESSES", 1),
        column("REMEDY", 0),
        column("MEMBERS", WIDE),
    ]);
    for resident in residents {
        let (object, members) = match resident.remedy {
            Remedy::Leaked | Remedy::Kept | Remedy::Unknown => {
                let addresses = resident.addresses.iter().map(ToString::to_string);
                ("-".into(), addresses.collect())
            }
            _ => (
                object(resident),
                Vec::from_iter(resident.members.iter().cloned()),
            ),
        };
        table.row([
            Some(resident.namespace.clone())
                .filter(|n| !n.is_empty())
                .unwrap_or_else(|| "-".into()),
            object,
            resident.addresses.len().to_string(),
            resident.remedy.name().into(),
            members.join(","),
        ]);
    }
    table.render(screen)
}

fn room(room: &RoomElsewhere, screen: &Screen) -> String {
    if room.shortfalls.is_empty() {
        let pools = room
            .pods
            .iter()
            .map(|(name, n)| format!("{} would move to {name}", quantity(n, "pod", "pods")));
        let text = match Vec::from_iter(pools).join(", ").as_str() {
            "" => "Every node has enough addresses without this pool.".into(),
            pools => format!("The other pools have enough free addresses on every node. {pools}."),
        };
        return screen.fold(&text, 0);
    }
    let shown = if screen.is_wide() {
        usize::MAX
    } else {
        DESCRIBED
    };
    let mut out = screen.fold("The other pools do not have enough free addresses:", 0);
    for shortfall in room.shortfalls.iter().take(shown) {
        out += &item("  * ", &shortfall.describe(), screen);
    }
    if let more @ 1.. = room.shortfalls.len().saturating_sub(shown) {
        out += &item(
            "  * ",
            &format!("{more} more (use `-o wide` to list them)"),
            screen,
        );
    }
    out
}

/// Formats an item of a list, with its mark in place of the first indentation.
fn item(mark: &str, text: &str, screen: &Screen) -> String {
    format!("{mark}{}", screen.fold(text, mark.len()).trim_start())
}

fn steps(steps: &[Step], target: &Target, screen: &Screen) -> String {
    let mut out = String::new();
    for (number, Step { stage, .. }) in (1..).zip(steps) {
        let mark = format!("{number}. ");
        if stage.steps.is_empty() {
            out += &item(&mark, &stage.description, screen);
            out += &commands(&stage.commands, target, mark.len() + 3, screen);
        } else {
            out += &mark;
            out += crate::steps::steps_text(&stage.steps, target, mark.len(), screen).trim_start();
        }
        if let Some(way_back) = &stage.way_back {
            let label = format!("Run the following only if {}:", way_back.condition);
            out += &screen.fold(&label, mark.len());
            out += &commands(&way_back.commands, target, mark.len() + 3, screen);
        }
    }
    out
}

fn commands(commands: &[Command], target: &Target, indent: usize, screen: &Screen) -> String {
    let width = screen
        .width
        .map_or(usize::MAX, |w| w.saturating_sub(indent));
    let mut out = String::new();
    for line in commands.iter().flat_map(|c| c.lines(target, width)) {
        out += &format!("{}{line}\n", " ".repeat(indent));
    }
    out
}

fn verdict(summary: &DrainSummary, is_live: bool, screen: &Screen) -> String {
    let pool = &summary.pool;
    let text = match summary.verdict {
        DrainVerdict::Safe if is_live => format!("Safe: pool {pool} can be deleted."),
        DrainVerdict::Safe => {
            format!("Safe: pool {pool} can be deleted if nothing has changed since the dump.")
        }
        DrainVerdict::Unsafe => format!("Not safe: do not delete pool {pool}."),
        DrainVerdict::Unknown => format!("Unknown: do not delete pool {pool}."),
    };
    let reasons = summary
        .reasons
        .iter()
        .map(|why| item("  * ", &sentence(why, '.'), screen));
    screen.fold(&text, 0) + &reasons.collect::<String>()
}

pub(super) fn text(
    residents: &[Resident],
    summary: &DrainSummary,
    is_live: bool,
    target: &Target,
    screen: &Screen,
) -> String {
    let pool = &summary.pool;
    let cidr = &summary.cidr;
    let state = summary.state;
    let parts = [
        Some(screen.fold(&format!("Pool {pool} ({cidr}) is {state}."), 0)),
        (!residents.is_empty()).then(|| table(residents, screen)),
        summary.room.as_ref().map(|found| room(found, screen)),
        (!summary.steps.is_empty()).then(|| steps(&summary.steps, target, screen)),
        Some(verdict(summary, is_live, screen)),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("\n")
}
