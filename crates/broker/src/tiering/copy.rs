//! Copies a leader's next segment to the store.
//!
//! Unlike Kafka, a worker repeats a failed copy under the same id if it would upload the same bytes.
//! So the metadata topic does not grow while the store is down.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::keys;
use ottla_storage::log::file_names::FileKind;
use ottla_storage::log::tiered::SegmentUpload;
use ottla_system::sys::clock::within;
use ottla_system::sys::page_cache::run_blocking;
use ottla_tiering::limiter::Limits;
use ottla_tiering::objects::{Index, IndexChecksums, Object, manifest};
use ottla_tiering::plan::{self, LocalSegment};
use ottla_tiering::record::{Change, RemoteSegment, SegmentState};
use ottla_tiering::table::SegmentTable;
use tracing::info;

use super::TierError;
use super::worker::{Next, Replica, Worker};

/// Interval between checks whether an upload is still wanted.
const CANCEL_INTERVAL: Duration = Duration::from_secs(1);

/// A copy that is not known to have finished.
pub(super) struct Attempt {
    segment: Arc<RemoteSegment>,
    replica: Replica,
    /// The hash of the object with the indexes.
    indexes: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Its first record is not known to be committed.
    Announced,
    Uploading,
    /// An upload has failed, and a second record "started" says so.
    Repeating,
    /// Its record "finished" may be committed, so it must not be abandoned.
    Finishing,
}

/// The object with the indexes, and the size of each.
struct Indexes {
    bytes: Bytes,
    sizes: [usize; 5],
    checksums: IndexChecksums,
}

impl Indexes {
    fn read(upload: &SegmentUpload) -> io::Result<Self> {
        let parts = [
            upload.index(FileKind::OffsetIndex)?,
            upload.index(FileKind::TimeIndex)?,
            upload.producers.clone(),
            upload.epochs.encode().into_bytes(),
            upload.index(FileKind::TxnIndex)?,
        ];
        let checksums = IndexChecksums::of(
            &parts[Index::Timestamp as usize],
            &parts[Index::Transaction as usize],
        );
        Ok(Self { checksums, bytes: parts.concat().into(), sizes: parts.map(|part| part.len()) })
    }
}

impl Worker {
    /// Ends an attempt that has finished, or that cannot finish any more.
    pub(super) fn review_attempt(&mut self, replica: Option<&Replica>, table: &SegmentTable) {
        let Some(attempt) = &self.attempt else { return };
        let is_wanted = replica.is_some_and(|now| {
            now.partition.holds(&attempt.replica.view)
                && now.view.log.log_start < attempt.segment.end
        });
        match table.state_of(&attempt.segment) {
            Some(SegmentState::CopyFinished) => self.attempt = None,
            Some(SegmentState::CopyStarted) if is_wanted => {}
            None if is_wanted && attempt.stage == Stage::Announced => {}
            // Another broker has deleted it, perhaps before the upload was over.
            Some(SegmentState::DeletionStarted) => {
                self.abandoned.extend(self.attempt.take().map(|attempt| attempt.segment));
            }
            // That a finished copy is not listed is no order: the metadata topic can have lost it.
            _ => self.give_up_attempt(),
        }
    }

    fn give_up_attempt(&mut self) {
        let unfinished = self.attempt.take().filter(|attempt| attempt.stage != Stage::Finishing);
        self.abandoned.extend(unfinished.map(|attempt| attempt.segment));
    }

    pub(super) async fn copy_next(
        &mut self,
        replica: &Replica,
        uncopied: &[LocalSegment],
    ) -> Result<Next, TierError> {
        if let Some(attempt) = self.attempt.as_ref().filter(|it| it.stage == Stage::Finishing) {
            self.write(from_ref(&attempt.segment), Change::FinishCopy).await?;
            return Ok(Next::Now);
        }
        let config = replica.view.config.tiering.filter(|config| config.copies);
        let Some((config, base)) = config.zip(plan::next_copy(uncopied, replica.view.last_stable))
        else {
            return Ok(Next::AfterInterval);
        };
        let largest = replica.call(move |partition, _| partition.largest_timestamp(base)).await?;
        let age = self.parts.clock.wall().0.saturating_sub(largest.0);
        if !plan::is_copy_due(&config, uncopied, age) {
            return Ok(Next::AfterInterval);
        }
        let (tiering, parts) = (Arc::clone(&self.tiering), Arc::clone(&self.parts));
        let limits = || {
            let config = parts.config.current();
            Limits {
                calls: config.get(keys::REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE),
                bytes_per_second: config.get(keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND),
            }
        };
        let permit =
            self.while_wanted(replica, tiering.copies.admit(&*parts.clock, &limits)).await?;
        // Before anything is awaited, or all partitions would start at once.
        permit.charge(uncopied[0].size);
        let upload =
            replica.call(move |partition, view| partition.begin_upload(view, base)).await?;
        let upload = upload.ok_or(TierError::Outdated)?;
        let size = upload.size;
        let copied = self.copy(replica, upload).await;
        if !matches!(copied, Err(TierError::Outdated)) {
            self.shared.stats.count(|it| &it.copy, copied.is_ok().then_some(size));
        }
        copied.map(|()| Next::Now)
    }

    async fn copy(&mut self, replica: &Replica, upload: SegmentUpload) -> Result<(), TierError> {
        let (indexes, mut upload) =
            run_blocking(move || Ok((Indexes::read(&upload)?, upload))).await?;
        let (segment, stage) = self.begin_attempt(replica, &upload, &indexes)?;
        if stage != Stage::Repeating {
            self.write(from_ref(&segment), Change::StartCopy).await?;
            self.set_stage(if stage == Stage::Announced {
                Stage::Uploading
            } else {
                Stage::Repeating
            });
        }
        let store = &self.tiering.store;
        let uploaded = async {
            let key = Object::Log.key(&segment);
            if stage != Stage::Announced {
                for object in Object::ALL {
                    // Parts that stay only cost space, and go when the segment is deleted.
                    drop(store.objects.abort_uploads(&object.key(&segment)).await);
                }
            }
            store.objects.put_file(&key, Arc::clone(&upload.file), upload.size).await?;
            store.objects.put(&Object::Indexes.key(&segment), indexes.bytes).await?;
            let manifest = manifest(&segment, indexes.sizes, store.chunk_size);
            store.objects.put(&Object::Manifest.key(&segment), manifest.into()).await
        };
        let uploaded = self.while_wanted(replica, uploaded).await?;
        uploaded.map_err(|error| TierError::Failed(format!("cannot upload {segment}: {error}")))?;
        let is_right =
            replica.call(move |partition, view| partition.finish_upload(view, &mut upload)).await;
        if !matches!(is_right, Ok(true)) {
            self.give_up_attempt();
            return is_right.and(Err(TierError::Outdated));
        }
        self.set_stage(Stage::Finishing);
        self.write(from_ref(&segment), Change::FinishCopy).await?;
        info!(
            "Copied offsets {} to {} of {} to remote storage",
            segment.start,
            segment.end + -1,
            self.shared.name
        );
        Ok(())
    }

    /// Awaits `work`, unless the replica changes first.
    async fn while_wanted<T>(
        &self,
        replica: &Replica,
        work: impl Future<Output = T>,
    ) -> Result<T, TierError> {
        let changed = async {
            while replica.partition.holds(&replica.view) {
                within(CANCEL_INTERVAL, self.shared.wake.notified()).await;
            }
        };
        tokio::select! {
            biased;
            () = changed => Err(TierError::Outdated),
            result = work => Ok(result),
        }
    }

    fn set_stage(&mut self, stage: Stage) {
        self.attempt.iter_mut().for_each(|attempt| attempt.stage = stage);
    }

    /// Continues the last attempt if it was for the same objects, or else begins one.
    fn begin_attempt(
        &mut self,
        replica: &Replica,
        upload: &SegmentUpload,
        indexes: &Indexes,
    ) -> Result<(Arc<RemoteSegment>, Stage), TierError> {
        let mut hasher = DefaultHasher::new();
        (upload.base, upload.size, &indexes.bytes).hash(&mut hasher);
        if let Some(last) = self.attempt.as_ref().filter(|last| last.indexes == hasher.finish()) {
            return Ok((Arc::clone(&last.segment), last.stage));
        }
        self.give_up_attempt();
        let mut epochs = upload.epochs.clone();
        epochs.truncate_from_start(upload.base);
        if epochs.is_empty() && replica.partition.offsets().log_start >= upload.end {
            return Err(TierError::Outdated);
        }
        if epochs.is_empty() || i32::try_from(upload.size).is_err() {
            return Err(TierError::Failed(format!(
                "the segment at offset {} cannot be copied: it has only messages from before Kafka 0.11, \
                 or more than 2 GiB",
                upload.base
            )));
        }
        let segment = Arc::new(RemoteSegment {
            id: indexes.checksums.into_id(self.parts.random.uuid()),
            topic: Arc::clone(&self.shared.name.topic),
            partition: self.id,
            start: upload.base,
            end: upload.end,
            largest_timestamp: upload.largest_timestamp,
            size: upload.size,
            epochs,
            may_have_aborts: indexes.sizes[Index::Transaction as usize] > 0,
            broker: self.parts.node_id,
            created: self.parts.clock.wall(),
        });
        let stage = Stage::Announced;
        self.attempt = Some(Attempt {
            segment: Arc::clone(&segment),
            replica: replica.clone(),
            indexes: hasher.finish(),
            stage,
        });
        Ok((segment, stage))
    }
}
