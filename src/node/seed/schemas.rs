//! Writes the folder's schemas to the registry's topic, when no running registry does that.

use ottla_broker::BrokerParts;
use ottla_broker::seed::SeedWriter;
use ottla_broker::steps::{StepError, StepResult};
use ottla_formats::folder::Folder;

use super::metadata;

/// Writes the schemas. Call it after the records are loaded, because it also reserves the schema
/// ids that they use. Even a broker without a registry may need the topic for that, since a
/// registry can be turned on later or run as a separate process.
pub async fn write(parts: &BrokerParts, folder: &Folder) -> StepResult {
    folder.reserve_used_ids();
    let Some(topic) = metadata::schemas_topic(folder, &parts.config.current()) else {
        return Ok(());
    };
    metadata::create(parts, folder, std::slice::from_ref(&topic)).await?;
    append(parts, &topic.name, folder.subjects.registry.records().collect()).await
}

/// Appends keys and values to the registry's topic.
pub async fn append(
    parts: &BrokerParts,
    topic: &str,
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
) -> StepResult {
    let mut chunks = Vec::new();
    let sink = &mut |chunk| {
        chunks.push(chunk);
        Ok(())
    };
    Folder::chunks_of_registry(&mut records.into_iter(), topic, parts.clock.wall(), sink)
        .map_err(StepError::Failed)?;
    let writer = SeedWriter::new(parts).await;
    for chunk in chunks {
        writer.append(&chunk.name, chunk.batches).await?;
    }
    Ok(())
}
