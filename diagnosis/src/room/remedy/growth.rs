//! The ways to more room in pools that are used up, for waiting pods and for a drain.

use super::measure::Measure;
use crate::Step;
use crate::room::Lack;
use crate::trial::{NewPool, Setting, Trial};

/// What a cluster may need to grow.
pub(crate) struct Growth {
    pub lack: Lack,
    /// A pool that is large enough.
    pub pool: NewPool,
    /// A limit of blocks that is high enough.
    pub limit: u32,
}

impl Growth {
    /// Returns the measures that may help, the least intrusive first.
    pub(super) fn candidates(self, trial: &Trial<'_>) -> Vec<Vec<Measure>> {
        let raise = Measure::Configure(Setting::BlockLimit(self.limit));
        let add = Measure::AddPool(self.pool);
        let permit = Measure::Configure(Setting::PermitNewBlocks);
        match self.lack {
            Lack::BlockLimit => vec![vec![raise.clone()], vec![add, raise]],
            Lack::NoNewBlocks => vec![vec![permit.clone()], vec![add, permit]],
            _ if !trial.config().auto_allocate_blocks => vec![vec![add, permit]],
            // A node that has used up its pools may be at its limit of blocks as well.
            _ => vec![vec![add.clone()], vec![add, raise]],
        }
    }

    /// Returns the steps of each of them that does no harm, with the cluster after it.
    pub(crate) fn attempts<'a>(
        self,
        trial: &Trial<'a>,
    ) -> impl Iterator<Item = (Vec<Step>, Trial<'a>)> {
        self.candidates(trial)
            .into_iter()
            .filter_map(move |measures| {
                let mut trial = trial.clone();
                let mut steps = Vec::new();
                for measure in measures {
                    steps.extend(trial.take_with_room(measure.change()).ok()?);
                }
                Some((steps, trial))
            })
    }
}
