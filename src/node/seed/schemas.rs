//! Writes the registry's topic, where no registry has done so.

use ottla_broker::BrokerParts;
use ottla_broker::seed::SeedWriter;
use ottla_broker::steps::{StepError, StepResult};
use ottla_formats::folder::Folder;

use super::metadata;

/// It follows the records, whose ids it reserves. That can need the topic also on a broker without a
/// registry, since one may be turned on later, or run as a process of its own.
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
