//! A limit that grows half as quickly as logs are applied, so that a backlog shrinks without stopping
//! what feeds it.

use crate::replica::amount::Amount;

#[derive(Clone, Copy, Debug)]
pub struct HalfRate {
    pub first_limit: Amount,
    pub first_applied: Amount,
}

impl HalfRate {
    pub fn limit(&self, applied: Amount) -> Amount {
        self.first_limit.plus(applied.minus(self.first_applied).scaled(1, 2))
    }
}
