//! The order of the goals.

use crate::{
    Mode,
    even::{self, Scope},
    model::Model,
    obstacles::{Cause, Goal, Obstacles},
    repair,
    status::BrokerState,
};

/// A pass can make room for an earlier goal, so passes repeat until one plans nothing. That takes a few. This bounds what rounding could do.
const PASSES_MAX: usize = 100;

/// Whether the load is evened out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Balancing {
    No,
    /// Only if brokers differ by more than the tolerance.
    IfDue,
    Yes,
}

/// Plans all moves to the end. Returns whether the load is evened out, or will be when the brokers are back.
pub(crate) fn plan(model: &mut Model<'_>, mut balancing: Balancing) -> bool {
    let heals = Mode::Heal <= model.settings.mode || balancing == Balancing::Yes;
    let has_factors = model.topics.iter().any(|it| it.factor.is_some());
    let awaited = awaited_broker(model);
    for _ in 0..PASSES_MAX {
        let count = model.moves.len();
        model.obstacles = Obstacles::default();
        repair::lower_factors(model);
        repair::empty_decommissioned(model);
        if heals {
            repair::replace_dead(model);
        }
        repair::raise_factors(model);
        if heals {
            repair::spread_over_racks(model);
            repair::relieve_disks(model);
        }
        repair::pin_leaders(model, heals);
        if balancing == Balancing::IfDue {
            let is_due = awaited.is_none() && even::is_due(model);
            balancing = if is_due {
                Balancing::Yes
            } else {
                Balancing::No
            };
        }
        match (awaited, balancing) {
            (None, Balancing::Yes) => even::plan(model, Scope::All),
            (None, _) if has_factors => even::plan(model, Scope::NewReplicas),
            (Some(cause), Balancing::Yes) => model.obstacles.note(Goal::Even, cause),
            _ => (),
        }
        if model.moves.len() == count {
            break;
        }
    }
    repair::return_leaders(model, balancing == Balancing::Yes && awaited.is_none());
    balancing == Balancing::Yes
}

/// The load is not evened out while a broker is away that will probably return, so a rolling restart moves nothing.
fn awaited_broker(model: &Model<'_>) -> Option<Cause> {
    let awaited = model.brokers.iter().find(|it| match it.state {
        BrokerState::Offline => !it.is_decommissioned && 0 < it.present.replicas,
        BrokerState::Unreported => !it.is_decommissioned,
        _ => false,
    })?;
    Some(Cause::Unavailable(awaited.id, awaited.state))
}
