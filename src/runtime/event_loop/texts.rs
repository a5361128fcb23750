//! Carries published texts between the host and the transport. The replica never sees them.

use std::sync::Arc;

use crate::runtime::host::{Cluster, RuntimeHost};
use crate::runtime::report::MemberTexts;
use crate::transport::Transport;

pub struct Texts {
    host: Arc<dyn RuntimeHost>,
    cluster: Option<Cluster>,
    known: MemberTexts,
}

impl Texts {
    pub fn new(host: Arc<dyn RuntimeHost>, cluster: Option<Cluster>) -> Self {
        Self { host, cluster, known: MemberTexts::default() }
    }

    /// Returns the texts of this shard if they have changed. Those of the peers are compared in every
    /// turn, so that the host does not learn of a leader before it has that leader's text.
    pub(super) fn exchange(
        &mut self,
        transport: &mut Transport,
        has_ticked: bool,
    ) -> Option<MemberTexts> {
        let mut has_changed = false;
        if has_ticked {
            let own = self.host.published_text();
            has_changed = std::mem::replace(&mut self.known.own, own.clone()) != own;
            transport.publish(own);
            if let Some((cluster, links)) = self.cluster.as_ref().zip(transport.cluster_links()) {
                cluster.collect_texts(links);
            }
        }
        if !self.known.peers.iter().map(|(peer, text)| (*peer, text)).eq(transport.published()) {
            self.known.peers = transport.published().map(|(peer, it)| (peer, it.clone())).collect();
            self.host.texts_changed(&self.known);
            has_changed = true;
        }
        has_changed.then(|| self.known.clone())
    }
}
