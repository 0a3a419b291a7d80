//! A controller that follows the metadata log by Fetch, as a broker does, while Raft does not bring it there.
//!
//! The controller has no vote, waits for a take-over from Apache Kafka, or hears no leader although others know one. The metadata that
//! it fetches stays in memory. The broker of its node does not notice which source an image comes from.

use std::{collections::BTreeMap, sync::Arc};

use super::voters::Voters;
use crate::{
    error::Error,
    metadata::{Address, Following, Images, Setup},
};

/// Fetches whenever `voters` wants it. Returns only if the controllers' metadata is not this node's.
pub(crate) async fn run(voters: &Voters, images: &Arc<Images>) -> Error {
    let mut observes = voters.watch_observes();
    loop {
        // The sender is in `voters`.
        let _ = observes.wait_for(|observes| *observes).await;
        let setup = setup(voters, images);
        let mut following =
            Following::of_controller(setup, images.clone(), voters.monitor().clone());
        let follow = async {
            loop {
                if let Err(err) = following.step().await {
                    return err;
                }
                voters.note_observed(following.observed());
            }
        };
        tokio::select! {
            err = follow => return err,
            _ = observes.wait_for(|observes| !*observes) => (),
        }
        voters.note_observed(None);
    }
}

fn setup(voters: &Voters, images: &Images) -> Setup {
    let settings = voters.settings();
    let known = voters
        .others()
        .into_iter()
        .filter_map(|id| Some((id, voters.address_of(id)?)));
    let known = known.chain(settings.voters.clone());
    let known = known.filter(|(id, _)| *id != settings.node_id);
    let known = known.map(|(id, address)| (address, Some(id)));
    let bootstrap = settings
        .bootstrap_servers
        .iter()
        .map(|it| (it.clone(), None));
    let addresses: BTreeMap<String, Option<i32>> = bootstrap.chain(known).collect();
    Setup {
        node_id: settings.node_id,
        cluster_id: images.current().cluster_id.to_string(),
        directory: voters.directory(),
        controllers: addresses
            .into_iter()
            .map(|(address, id)| Address { id, address })
            .collect(),
        listener: settings.listener.clone(),
        security: voters.security().clone(),
    }
}
