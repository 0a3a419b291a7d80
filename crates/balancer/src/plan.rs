//! The order of the goals.

use crate::{
    BalancerMode,
    even::{self, BalanceScope, LoadKind},
    model::ClusterModel,
    obstacles::{BalancerGoal, BlockingCause, Obstacles},
    repair,
    status::BrokerState,
};

/// A pass can make room for an earlier goal, so passes repeat until one plans nothing. That takes a few. This limit only guards against an
/// endless loop from rounding errors.
const PASSES_MAX: usize = 100;

/// Whether the load is evened out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BalanceTrigger {
    No,
    /// The load is evened out only if a broker is nearly empty, or if a difference beyond the tolerance has lasted.
    IfDue,
    /// This kind of load is evened out, and so are the kinds that rank below it.
    From(LoadKind),
}

/// The findings of a plan about uneven load. Its moves are in the model.
#[derive(Default)]
pub(crate) struct PlanOutcome {
    /// The first kind of load that is evened out, or will be when the brokers are back.
    pub(crate) balanced: Option<LoadKind>,
    /// The kinds of load that are uneven. They are only determined for [`BalanceTrigger::IfDue`].
    pub(crate) uneven: Vec<LoadKind>,
}

/// Plans all moves that the goals need. `has_lasted` says whether a kind of load has been uneven for long enough.
pub(crate) fn plan(
    model: &mut ClusterModel<'_>,
    balancing: BalanceTrigger,
    has_lasted: impl Fn(LoadKind) -> bool,
) -> PlanOutcome {
    let mut outcome = PlanOutcome::default();
    if let BalanceTrigger::From(kind) = balancing {
        outcome.balanced = Some(kind);
    }
    let heals = BalancerMode::Heal <= model.settings.mode || outcome.balanced.is_some();
    let has_factors = model.topics.iter().any(|it| it.factor.is_some());
    let awaited = awaited_broker(model);
    for pass in 0..PASSES_MAX {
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
        if pass == 0 && balancing == BalanceTrigger::IfDue && awaited.is_none() {
            outcome.uneven = even::uneven(model);
            outcome.balanced = if even::has_broker_to_fill(model) {
                Some(LoadKind::Bytes)
            } else {
                outcome.uneven.iter().copied().find(|it| has_lasted(*it))
            };
        }
        match (awaited, outcome.balanced) {
            (None, Some(kind)) => even::plan(model, BalanceScope::From(kind)),
            (None, None) if has_factors => even::plan(model, BalanceScope::NewReplicas),
            (Some(cause), Some(_)) => model.obstacles.note(BalancerGoal::Even, cause),
            _ => (),
        }
        if model.moves.len() == count {
            break;
        }
    }
    repair::return_leaders(model, outcome.balanced.is_some() && awaited.is_none());
    outcome
}

/// Returns an obstacle if a broker is away that will probably return. No load is evened out then, so a rolling restart moves nothing.
fn awaited_broker(model: &ClusterModel<'_>) -> Option<BlockingCause> {
    let awaited = model.brokers.iter().find(|it| match it.state {
        BrokerState::Offline => !it.is_decommissioned && 0 < it.present.replicas,
        BrokerState::Unreported => !it.is_decommissioned,
        _ => false,
    })?;
    Some(BlockingCause::Unavailable(awaited.id, awaited.state))
}
