//! The index of folders follows the objects (I2, decision 0072). The audit at the end of every run lists all folders.

use std::time::Duration;

use benteng_host::planted::Bug;
use benteng_meta::{FolderIndex, query};

use super::Scenario;
use crate::door::Ask;
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("i2_a_folder_goes_with_its_last_object", &[Bug::EmptyFolderStays], goes),
    Scenario::new("i2_folders_are_indexed_beside_writes", &[Bug::IndexedAndForgotten], beside_writes)
        .with(|| Plan { index_after: Some(Duration::from_secs(30)), ..Plan::coarse() }),
];

fn index(stage: &Stage, node: u64) -> Result<FolderIndex, String> {
    Ok(query::clock(&*stage.view(node)?).map_err(|e| e.to_string())?.folders)
}

fn delete(stage: &mut Stage, node: u64, key: &str) -> Played {
    stage.ask_many(node, vec![Ask::Delete { key: key.into() }])
}

fn goes(stage: &mut Stage) -> Played {
    for (key, value) in
        ["akta/2026/lahir", "akta/2027/lahir", "akta/daftar", "izin/usaha"].into_iter().zip(1..)
    {
        stage.put(1, key, value, 20)?;
    }
    delete(stage, 2, "akta/2026/lahir")?;
    delete(stage, 3, "izin/usaha")?;
    stage.converges()
}

/// Objects come and go before and behind what is indexed already; then all lose power, and the next leader goes on.
fn beside_writes(stage: &mut Stage) -> Played {
    let put =
        |n| Ask::Put { key: format!("m{n:03}/akta"), value: n, len: 20, create: false, tag: None, pause: 0 };
    stage.ask_many(1, (0..150).map(put).collect())?;
    if index(stage, 1)? != FolderIndex::Absent {
        broken!("the index is begun while there is to be a way back");
    }
    stage.reaches("folders_partly_indexed", 2, 60)?;
    stage.put(1, "a/akta", 1, 20)?;
    stage.put(2, "z/akta", 2, 20)?;
    delete(stage, 3, "m000/akta")?;
    delete(stage, 1, "m149/akta")?;
    if index(stage, 1)? != FolderIndex::Partial {
        broken!("the index was whole before these writes had ended");
    }
    stage.cut_all_power()?;
    stage.until("the index is whole", 60, |stage| index(stage, 1) == Ok(FolderIndex::Whole))?;
    stage.converges()
}
