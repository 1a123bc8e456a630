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
    let mut chunks = Vec::new();
    let sink = &mut |chunk| {
        chunks.push(chunk);
        Ok(())
    };
    folder.read_schemas(&topic.name, parts.clock.wall(), sink).map_err(StepError::Failed)?;
    let writer = SeedWriter::new(parts).await;
    for chunk in chunks {
        writer.append(&chunk.name, chunk.batches).await?;
    }
    Ok(())
}
