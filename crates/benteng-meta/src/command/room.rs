//! Which commands a site with full disks still takes.

use super::{Change, Command};

impl Command {
    /// Whether it is carried out while every quorum needs a disk under its reserve: deletes, what takes
    /// rights away, and what the site does by itself (O6).
    pub fn needs_no_room(&self) -> bool {
        match self {
            Command::CreateBucket { .. }
            | Command::PutObject(_)
            | Command::PutHot(_)
            | Command::CreateUpload { .. }
            | Command::PutPart { .. }
            | Command::CompleteUpload(_)
            | Command::CreateUser { .. }
            | Command::UpdateUser { .. }
            | Command::CreateAccessKey { .. }
            | Command::CreateNamespace { .. }
            | Command::UpdateNamespace { .. }
            | Command::IndexFolders { .. }
            | Command::BeginJob { .. } => false,
            Command::CommitRelations(commit) => commit
                .changes
                .iter()
                .all(|one| matches!(one.change, Change::Drop { .. } | Change::DropNamespace)),
            Command::InitSite { .. }
            | Command::AddNode { .. }
            | Command::CreateJoinToken { .. }
            | Command::UpdateNode { .. }
            | Command::SetNodeState { .. }
            | Command::SetCopies { .. }
            | Command::SetTargets(_)
            | Command::Filled { .. }
            | Command::StartGateway { .. }
            | Command::PublishFloor { .. }
            | Command::VoidFloor { .. }
            | Command::ForgetDead { .. }
            | Command::Repaired { .. }
            | Command::FoundMissing { .. }
            | Command::DeleteBucket { .. }
            | Command::DeleteBucketByName { .. }
            | Command::DeleteObjects { .. }
            | Command::AbortUpload { .. }
            | Command::Settle { .. }
            | Command::SetPassword { .. }
            | Command::DeleteUser { .. }
            | Command::DeleteAccessKey { .. }
            | Command::RemoveNode { .. }
            | Command::Recover { .. }
            | Command::DropNamespace { .. }
            | Command::CondemnFiles { .. }
            | Command::SweepFiles { .. }
            | Command::SpareFiles(_)
            | Command::OpenLocation(_)
            | Command::EndJob { .. } => true,
        }
    }
}
