//! Copies what a registry has of a folder's subjects into a registry in memory.

use ottla_formats::apply::Cluster;
use ottla_formats::schemas::client::{context_of, invalid, segment};
use ottla_formats::schemas::listing::Listing;
use ottla_formats::schemas::subject_reader::{self as reader, Lines};
use ottla_formats::schemas::{RegistryClient, RegistryError};
use ottla_registry::Draft;
use ottla_types::SortedSet;

/// Copies the folder's subjects with their configs and modes, and all that they refer to.
pub fn copy_subjects(
    registry: &RegistryClient<'_>,
    folder: &Draft,
    cluster: &mut Cluster,
) -> Result<(), RegistryError> {
    let subjects = SortedSet::from_iter(folder.versions().into_iter().map(|it| it.subject));
    if subjects.is_empty() {
        return Ok(());
    }
    let listing = Listing { registry, is_stopping: &|| false };
    let contexts =
        SortedSet::from_iter(subjects.iter().map(|it| context_of(it)).filter(|it| !it.is_empty()));
    let scopes = Vec::from_iter(subjects.iter().map(String::as_str).chain(contexts));
    let modes = read_modes(&listing, &scopes);
    copy_versions(&listing, subjects.clone(), &cluster.registry)?;
    copy_configs(&listing, &scopes, cluster)?;
    for (path, mode) in modes {
        cluster.registry.respond("PUT", &format!("{path}?force=true"), mode.as_bytes());
    }
    Ok(())
}

fn copy_versions(
    listing: &Listing<'_>,
    mut known: SortedSet<String>,
    copy: &Draft,
) -> Result<(), RegistryError> {
    let mut next = Vec::from_iter(known.iter().cloned());
    while !next.is_empty() {
        let all = reader::versions(listing, &Vec::from_iter(next.iter().map(String::as_str)));
        next.clear();
        for lines in all.into_iter().filter(|it| !it.as_ref().is_err_and(reader::is_not_found)) {
            for line in lines? {
                let fields = serde_json::to_vec(&line).unwrap_or_default();
                let number = line.version.unwrap_or_default();
                copy.add_version(&line.subject, number, &fields).map_err(|it| invalid(&it))?;
                let context = |it: &str| {
                    if context_of(it).is_empty() { context_of(&line.subject) } else { "" }
                };
                let references =
                    line.references.iter().map(|it| [context(&it.subject), &it.subject].concat());
                next.extend(references.filter(|it| known.insert(it.clone())));
            }
        }
    }
    Ok(())
}

fn copy_configs(
    listing: &Listing<'_>,
    scopes: &[&str],
    cluster: &mut Cluster,
) -> Result<(), RegistryError> {
    let copy = &cluster.registry;
    let configs: Vec<Lines> = match listing.get("/config") {
        // Karapace needs a permission of its own for the default, but tells which level applies to a subject.
        Err(RegistryError::Refused { status: 401 | 403, .. }) => {
            cluster.hides_default_level = true;
            reader::effective_configs(listing, scopes)
        }
        response => {
            let global = reader::config("", Ok(response?));
            let mut configs = reader::configs(listing, scopes);
            if listing.registry.is_apicurio() && !reader::is_level_none(&global) {
                let unknown = reader::remove_inherited_levels(listing, scopes, &mut configs);
                // There, a subject without versions cannot have a level.
                for (scope, config) in scopes.iter().zip(&mut configs) {
                    if unknown.iter().any(|it| it == scope) && copy.latest_number(scope).is_none() {
                        *config = Ok(Vec::new());
                    }
                }
            }
            configs.push(global);
            configs
        }
    };
    for lines in configs {
        for line in lines? {
            copy.set_config(&line.subject, line.config.unwrap_or_default())
                .map_err(|it| invalid(&it))?;
        }
    }
    Ok(())
}

/// Returns the path and the JSON of the mode of the registry and of each scope that has one. Not every
/// registry has modes, or shows them to every user, so errors are ignored.
fn read_modes(listing: &Listing<'_>, scopes: &[&str]) -> Vec<(String, String)> {
    let own = scopes.iter().filter_map(|it| Some(format!("/mode/{}", segment(it).ok()?)));
    let paths = Vec::from_iter(own.chain(["/mode".to_owned()]));
    let modes = listing.get_each(&paths);
    paths
        .into_iter()
        .zip(modes)
        .filter_map(|(path, it)| Some((path, it.ok()?.to_string())))
        .collect()
}
