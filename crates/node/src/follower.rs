//! Applies committed metadata to this broker: dynamic settings take effect, and partitions are
//! created, deleted, led and followed.
//!
//! It begins with the metadata in which this process is registered. Before, the controller may still
//! consider the broker's previous process as a leader with all its records, and this one may have
//! lost some.
//!
//! It runs on a thread of its own because it creates files: a new topic with a thousand partitions
//! must not delay requests.

use std::io;
use std::sync::Arc;

use ottla_config::RuntimeConfig;
use ottla_metadata::cluster::{ClusterDelta, ClusterImage, ConfigResource, Settings};
use ottla_system::sys::tasks::DiskTask;
use ottla_system::sys::thread::Priority;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, Offset};
use tokio::sync::oneshot;
use tracing::warn;

/// Applies the difference between two images.
pub type Apply = dyn FnMut(&ClusterDelta, &ClusterImage) + Send;

/// The task, and how far it is.
#[derive(Debug)]
pub struct Follower {
    /// The last metadata record that has taken effect.
    pub applied: watch::Receiver<Offset>,
    stop: watch::Sender<bool>,
    task: DiskTask,
}

impl Follower {
    /// Applies `images` one after another, from the first one on for which `begins` is true. That
    /// one counts as a change of everything. Nothing is applied before the signal `ready`.
    ///
    /// In between, it applies the deltas that `next_retry` returns for the last image.
    pub fn start<F: Future<Output = ClusterDelta> + Send>(
        mut images: watch::Receiver<Arc<ClusterImage>>,
        ready: Option<oneshot::Receiver<()>>,
        begins: impl Fn(&ClusterImage) -> bool + Send + 'static,
        next_retry: impl Fn(Arc<ClusterImage>) -> F + Send + 'static,
        mut apply: Box<Apply>,
    ) -> io::Result<Self> {
        let (progress, applied) = watch::channel(Offset::NONE);
        let (stop, mut stopped) = watch::channel(false);
        let task = DiskTask::start("metadata-follower", Priority::Normal, async move {
            if let Some(ready) = ready {
                tokio::select! {
                    biased;
                    _ = stopped.wait_for(|stop| *stop) => return,
                    Ok(()) = ready => {}
                }
            }
            let mut before = Arc::new(ClusterImage::empty(""));
            images.mark_changed();
            let mut has_begun = false;
            loop {
                let changed = tokio::select! {
                    biased;
                    _ = stopped.wait_for(|stop| *stop) => false,
                    changed = images.changed() => changed.is_ok(),
                    delta = next_retry(Arc::clone(&before)), if has_begun => {
                        apply(&delta, &before);
                        continue;
                    }
                };
                if !changed {
                    return;
                }
                let image = images.borrow_and_update().clone();
                has_begun = has_begun || begins(&image);
                if !has_begun {
                    continue;
                }
                apply(&ClusterDelta::between(&before, &image), &image);
                progress.send_replace(image.offset);
                before = image;
            }
        })?;
        Ok(Self { applied, stop, task })
    }

    /// Stops after the image that is being applied.
    pub fn stop(self) {
        self.stop.send_replace(true);
        let _ = self.task.join();
    }
}

/// Applies the dynamic settings of the image; true if they have changed.
pub fn apply_settings(
    config: &RuntimeConfig,
    node: BrokerId,
    delta: &ClusterDelta,
    image: &ClusterImage,
) -> bool {
    let (own, all) = (ConfigResource::broker(node), ConfigResource::all_brokers());
    if !delta.configs.iter().any(|resource| *resource == own || *resource == all) {
        return false;
    }
    let nothing = Settings::default();
    let of = |resource| image.settings(resource).unwrap_or(&nothing);
    let adapted =
        image.has_automatic_retention.then(|| config.follow_automatic_retention(of(&all)));
    for problem in config.apply(adapted.as_ref().unwrap_or_else(|| of(&all)), of(&own)) {
        warn!("Ignoring a dynamic setting: {problem}");
    }
    true
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn an_image_is_reported_after_it_was_applied() {
        let image = |offset| {
            let mut image = ClusterImage::empty("cluster");
            image.offset = Offset(offset);
            Arc::new(image)
        };
        let (images, receiver) = watch::channel(image(1));
        let seen = Arc::new(Mutex::new(Vec::new()));
        let apply = {
            let seen = seen.clone();
            Box::new(move |_: &ClusterDelta, image: &ClusterImage| seen.lock().push(image.offset))
        };
        let begins = |image: &ClusterImage| image.offset == Offset(3);
        let follower =
            Follower::start(receiver, None, begins, |_| std::future::pending(), apply).unwrap();
        let mut applied = follower.applied.clone();
        tokio::task::yield_now().await;
        images.send_replace(image(3));
        applied.wait_for(|offset| *offset == Offset(3)).await.unwrap();
        images.send_replace(image(8));
        applied.wait_for(|offset| *offset == Offset(8)).await.unwrap();
        follower.stop();
        assert_eq!(*seen.lock(), [Offset(3), Offset(8)]);
    }
}
