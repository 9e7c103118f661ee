//! The handle that doors use: look-ups on the local replica, changes by command.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_consensus::Group;
use benteng_host::{Host, Origin, random_array, sleep, timeout};
use benteng_meta::ids::SiteTime;
use benteng_meta::{AccessKeyRow, Command, Mark, Role, Scram, UserRow, key, query};
use bytes::Bytes;
use zeroize::Zeroizing;

use crate::derivations::Derivations;
use crate::guesses::{Guesses, Verdict};
use crate::{
    ANONYMOUS, Error, ITERATIONS_DEFAULT, Principal, Result, SITE, Secret, Tried, estate, make_scram, scram,
};

/// Access key ids are this and so many letters: 90 bits.
const ID_PREFIX: &str = "BT";
const ID_RANDOM: usize = 18;
const ID_LETTERS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// Letters of secrets: none that a shell, a URL or an env file would need quoted.
const SECRET_LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.";

/// Users and access keys of the site as this node sees them. Cheap to clone.
///
/// Look-ups ask the local replica if it is known to have been current a moment ago, so that a request costs no
/// round trip; what they do not find is asked again at a read index. Whatever takes rights away is answered when
/// that moment has passed: from then on no node of the site goes by the old ones.
#[derive(Clone)]
pub struct Identity {
    group: Group,
    host: Host,
    logins: Derivations,
    new_passwords: Derivations,
    guesses: Arc<Mutex<Guesses>>,
    for_operators: bool,
}

/// How long a node may go by what it knows of users and keys.
const KNOWN_FOR: Duration = Duration::from_millis(250);
/// How long operators wait for a quorum to say who they are.
const OPERATORS_WAIT: Duration = Duration::from_secs(1);

/// A user as it is shown: without its password verifier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Its name.
    pub name: String,
    /// Its roles.
    pub roles: Vec<Role>,
    /// The agency it belongs to.
    pub opd: Option<String>,
    /// Whether it can log in by password.
    pub has_password: bool,
    /// A disabled user is refused everywhere.
    pub disabled: bool,
    /// When it was created.
    pub created: SiteTime,
}

/// A new access key: the only time that its secret is shown.
pub struct NewKey {
    /// Public half.
    pub id: String,
    /// Secret half.
    pub secret: Secret,
}

/// An access key as it is listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKey {
    /// Public half.
    pub id: String,
    /// Whose it is.
    pub user: String,
    /// When it was created.
    pub created: SiteTime,
}

impl Identity {
    /// The identities that `group` holds. An address may try so many `wrong_passwords` for a user before it has to wait;
    /// 0: any number.
    pub fn new(group: Group, host: Host, wrong_passwords: u32) -> Identity {
        let (logins, new_passwords) = (Derivations::for_logins(), Derivations::for_new_passwords());
        let guesses = Arc::new(Mutex::new(Guesses::new(wrong_passwords)));
        Identity { group, host, logins, new_passwords, guesses, for_operators: false }
    }

    /// With a queue of its own for [`Identity::login`]: strangers at one door keep nobody waiting at another (I7).
    pub fn for_door(self) -> Identity {
        Identity { logins: Derivations::for_logins(), ..self }
    }

    /// For the door of operators: without a quorum, when they are needed most, they are told apart by what this node
    /// knew last, and may see how the site is and nothing else ([`Principal::confirmed`]).
    pub fn for_operators(self) -> Identity {
        Identity { for_operators: true, ..self.for_door() }
    }

    /// Whose access key this is, and its secret, with which the door checks the signature.
    /// `None`: there is no such key, or its user is disabled. What is no id of a key is not looked for: a user
    /// who logs in by name is told apart at once, also while the site has no quorum to ask.
    pub async fn access_key(&self, id: &str) -> Result<Option<(Principal, Secret)>> {
        if !is_key_id(id) {
            return Ok(None);
        }
        self.find(|view, confirmed| {
            let Some(row) = query::get::<AccessKeyRow>(view, &key::access_key(id))? else { return Ok(None) };
            let secret = Secret::new(row.secret);
            Ok(enabled(view, &row.user)?.map(|user| (principal(&row.user, &user, confirmed), secret)))
        })
        .await
    }

    /// A user and the verifier of its password, for doors that speak SCRAM-SHA-256; these ask [`Identity::admits`] next.
    /// `None`: no such user, it is disabled, or has no password.
    pub async fn scram(&self, user: &str) -> Result<Option<(Principal, Scram)>> {
        self.find(|view, confirmed| {
            let Some(row) = enabled(view, user)? else { return Ok(None) };
            let who = principal(user, &row, confirmed);
            Ok(row.scram.map(|scram| (who, scram)))
        })
        .await
    }

    /// Whether a password lets `user` in that was `tried` against the verifier of this `salt`: not if it is wrong, nor if
    /// too many wrong ones came before it (decision 0067). The client is to be told the same either way, with
    /// [`crate::AFTER_GUESSES`]. Only for users that exist.
    pub fn admits(&self, user: &str, salt: &[u8], tried: Tried, from: &Origin) -> bool {
        let now = self.host.clock.now();
        let verdict =
            self.guesses.lock().unwrap_or_else(PoisonError::into_inner).judge(user, salt, tried, from, now);
        if verdict == Verdict::Spent {
            tracing::warn!(principal = user, peer = %from.peer(), stranger = true, "too many wrong passwords");
        }
        verdict == Verdict::Admitted
    }

    /// Checks a password; `None` unless the user can log in and it [`Identity::admits`] him. Costs the same either way.
    /// The derivation runs on `Tasks::blocking`, when it is its turn; addresses take turns, and this one comes `from` there.
    /// With the user comes the salt of the password that was checked: a session keeps it for [`Identity::still`].
    pub async fn login(
        &self,
        user: &str,
        password: &str,
        from: &Origin,
    ) -> Result<Option<(Principal, Bytes)>> {
        let found = self.scram(user).await?;
        let (who, verifier) = match found {
            Some((who, verifier)) => (Some(who), verifier),
            // An unknown user costs the same, so that time does not tell which names exist.
            None => {
                let nothing = Bytes::from_static(&[0; 32]);
                let salt = nothing.slice(..16);
                (None, Scram { salt, iterations: ITERATIONS_DEFAULT, salted_password: nothing })
            }
        };
        let password = Zeroizing::new(password.to_owned());
        let salt = verifier.salt.clone();
        let check = move || scram::verify(&password, &verifier);
        let tried = self.logins.run_for(from, self.host.tasks.as_ref(), check).await?;
        let who = who.filter(|_| self.admits(user, &salt, tried, from));
        if who.is_none() {
            from.failed();
        }
        let who = match who {
            // The wait for a turn may have outlasted what was known.
            Some(who) if who.confirmed => self.still(user, &salt).await?,
            other => other,
        };
        Ok(who.map(|who| (who, salt)))
    }

    /// Who a user is now that has proved the password of this salt. `None`: it is deleted or disabled, its password is
    /// another, or the name is another's. Costs no derivation.
    pub async fn still(&self, user: &str, salt: &[u8]) -> Result<Option<Principal>> {
        Ok(self.scram(user).await?.filter(|(_, now)| now.salt == salt).map(|(who, _)| who))
    }

    /// The salt of a user's password as of now, a disabled one's too; empty if there is no password, or no user.
    pub async fn salt(&self, user: &str) -> Result<Bytes> {
        let view = self.group.read().await?;
        let row = query::get::<UserRow>(view.as_ref(), &key::user(user))?;
        Ok(row.and_then(|row| row.scram).map(|scram| scram.salt).unwrap_or_default())
    }

    /// Replaces the password whose salt is `was`; returns when no node takes that one any more. Whoever calls has made
    /// sure that no member lacks [`benteng_meta::Revision::PASSWORDS_SET`].
    ///
    /// Errors: `BadPassword`; `Site(Rejected(NoSuchUser | Invalid))`, the latter if the salt is another by now.
    pub async fn set_password(&self, user: &str, was: Bytes, password: &str) -> Result<()> {
        let scram = self.derive(password).await?;
        self.revoke(Command::SetPassword { name: user.to_owned(), was, scram }).await
    }

    /// A user by name; `None` if there is none or it is disabled.
    pub async fn principal(&self, user: &str) -> Result<Option<Principal>> {
        self.find(|view, confirmed| Ok(enabled(view, user)?.map(|row| principal(user, &row, confirmed))))
            .await
    }

    /// Creates a user; without a password it can use only access keys.
    ///
    /// Errors: `ReservedName`, `NoRole`, `BadPassword`; `Site(Rejected(UserExists | Invalid))`.
    pub async fn create_user(
        &self,
        name: &str,
        roles: Vec<Role>,
        opd: Option<String>,
        password: Option<&str>,
    ) -> Result<()> {
        if [ANONYMOUS, SITE].contains(&name) {
            return Err(Error::ReservedName(name.to_owned()));
        }
        check_roles(name, &roles)?;
        let scram = match password {
            Some(password) => Some(self.derive(password).await?),
            None => None,
        };
        // `apply` sets the time of creation.
        let row = UserRow { roles, opd, scram, disabled: false, created: SiteTime(0) };
        self.command(Command::CreateUser { name: name.to_owned(), row }).await
    }

    /// Deletes a user and its access keys. Buckets that it owns stay, administrators reach them; they belong to the
    /// name, and so to whoever is given it next ([`Identity::left_to`]).
    pub async fn delete_user(&self, name: &str) -> Result<()> {
        self.revoke(Command::DeleteUser { name: name.to_owned() }).await
    }

    /// What a new user of this name would own, as of now and in words: the first bucket, schema and table, where there are
    /// any. Empty if the name is a user's.
    pub async fn left_to(&self, name: &str) -> Result<Vec<String>> {
        estate::left_to(self.group.read().await?.as_ref(), name)
    }

    /// Users in order of name after `after`, at most `limit`, as of now.
    pub async fn list_users(&self, after: Option<&str>, limit: usize) -> Result<Vec<User>> {
        let view = self.group.read().await?;
        let prefix = key::table(key::Table::User);
        let rows = query::page::<UserRow>(view.as_ref(), &prefix, after.map(key::user).as_deref(), limit)?;
        let name = |row_key: &[u8]| String::from_utf8(row_key.get(prefix.len()..)?.to_vec()).ok();
        let shown = |(row_key, row): (Bytes, UserRow)| {
            Some(User {
                name: name(&row_key)?,
                roles: row.roles,
                opd: row.opd,
                has_password: row.scram.is_some(),
                disabled: row.disabled,
                created: row.created,
            })
        };
        Ok(rows.into_iter().filter_map(shown).collect())
    }

    /// Creates an access key for a user: 20 and 40 characters, 90 and 240 bits.
    pub async fn create_key(&self, user: &str) -> Result<NewKey> {
        let id = format!("{ID_PREFIX}{}", *self.letters::<ID_RANDOM>(ID_LETTERS));
        let secret = Secret::new(self.letters::<40>(SECRET_LETTERS).to_string());
        self.create_known_key(user, &id, secret.expose()).await?;
        Ok(NewKey { id, secret })
    }

    /// Creates an access key that is known already (development credentials).
    /// Answers `Site(Rejected(AccessKeyExists))` if the id is taken, even by the same user. Errors: `BadKey`, also
    /// for an id that is not of the form of [`Identity::create_key`]'s.
    pub async fn create_known_key(&self, user: &str, id: &str, secret: &str) -> Result<()> {
        if !is_key_id(id)
            || !(16..=128).contains(&secret.len())
            || !secret.bytes().all(|b| b.is_ascii_graphic())
        {
            return Err(Error::BadKey(id.to_owned()));
        }
        let (id, user, secret) = (id.to_owned(), user.to_owned(), secret.to_owned());
        self.command(Command::CreateAccessKey { id, user, secret }).await
    }

    /// Deletes an access key.
    pub async fn delete_key(&self, id: &str) -> Result<()> {
        self.revoke(Command::DeleteAccessKey { id: id.to_owned() }).await
    }

    /// The user whose access key this is, as of now; `None` if there is no such key. A disabled user's too.
    pub async fn key_owner(&self, id: &str) -> Result<Option<String>> {
        let view = self.group.read().await?;
        Ok(query::get::<AccessKeyRow>(view.as_ref(), &key::access_key(id))?.map(|row| row.user))
    }

    /// Access keys of a user, as of now, in order of their ids.
    pub async fn list_keys(&self, user: &str) -> Result<Vec<AccessKey>> {
        let view = self.group.read().await?;
        let prefix = key::user_key(user, "");
        let mut out = Vec::new();
        for (row_key, Mark) in query::page::<Mark>(view.as_ref(), &prefix, None, usize::MAX)? {
            let id =
                row_key.get(prefix.len()..).map(<[u8]>::to_vec).and_then(|id| String::from_utf8(id).ok());
            let Some(id) = id else { continue };
            if let Some(row) = query::get::<AccessKeyRow>(view.as_ref(), &key::access_key(&id))? {
                out.push(AccessKey { id, user: row.user, created: row.created });
            }
        }
        Ok(out)
    }

    /// Asks a state that is recent enough, and if that knows nothing one that is surely current: a user that was
    /// just created through another node is known here at once. `look` is told whether the state is confirmed.
    async fn find<T>(
        &self,
        look: impl Fn(&dyn benteng_host::KvView, bool) -> benteng_meta::Result<Option<T>>,
    ) -> Result<Option<T>> {
        let asked = self.group.recent(KNOWN_FOR);
        let recent = if self.for_operators {
            let answer = timeout(&*self.host.clock, OPERATORS_WAIT, asked).await;
            match answer.unwrap_or_else(|_| Err(unconfirmed())) {
                Ok(view) => view,
                // The quorum is not waited for twice; who is not known here may be known there.
                Err(why) => {
                    return look(self.group.local()?.as_ref(), false)?.map(Some).ok_or(Error::Site(why));
                }
            }
        } else {
            asked.await?
        };
        if let Some(found) = look(recent.as_ref(), true)? {
            return Ok(Some(found));
        }
        let current = self.group.read().await?;
        Ok(look(current.as_ref(), true)?)
    }

    async fn derive(&self, password: &str) -> Result<Scram> {
        if !scram::is_settable(password) {
            return Err(Error::BadPassword);
        }
        let salt = random_array(self.host.random.as_ref());
        let password = Zeroizing::new(password.to_owned());
        let work = move || make_scram(&password, salt, ITERATIONS_DEFAULT);
        Ok(self.new_passwords.run(self.host.tasks.as_ref(), work).await?)
    }

    async fn command(&self, command: Command) -> Result<()> {
        // No gateway's life bounds these: they write no chunks.
        self.group.propose(command, None).await?;
        Ok(())
    }

    /// As [`Identity::command`], for what takes rights away: answered when nobody goes by the old any more.
    async fn revoke(&self, command: Command) -> Result<()> {
        let done = self.command(command).await;
        // Also if it was refused: it may be refused because an earlier try, unanswered, has done it just now.
        // Clocks may go at different rates.
        sleep(&*self.host.clock, KNOWN_FOR * 5 / 4).await;
        done
    }

    /// `N` random letters. The alphabets have 32 and 64, so the remainder is even.
    fn letters<const N: usize>(&self, alphabet: &[u8]) -> Zeroizing<String> {
        let bytes = Zeroizing::new(random_array::<N>(self.host.random.as_ref()));
        Zeroizing::new(bytes.iter().map(|b| char::from(alphabet[usize::from(*b) % alphabet.len()])).collect())
    }
}

fn unconfirmed() -> benteng_consensus::Error {
    let waited_ms = u64::try_from(OPERATORS_WAIT.as_millis()).unwrap_or(u64::MAX);
    benteng_consensus::Error::Unavailable { waited_ms, why: "nobody confirms who you are".to_owned() }
}

/// Whether a text has the form of an access key id.
fn is_key_id(text: &str) -> bool {
    text.strip_prefix(ID_PREFIX)
        .is_some_and(|rest| rest.len() == ID_RANDOM && rest.bytes().all(|b| ID_LETTERS.contains(&b)))
}

fn enabled(view: &dyn benteng_host::KvView, user: &str) -> benteng_meta::Result<Option<UserRow>> {
    Ok(query::get::<UserRow>(view, &key::user(user))?.filter(|row| !row.disabled))
}

fn principal(name: &str, row: &UserRow, confirmed: bool) -> Principal {
    // Earlier versions have let a user have the site's name. With that name, only the site itself has an agency.
    let opd = row.opd.clone().filter(|_| name != SITE);
    Principal { name: name.to_owned(), roles: row.roles.clone(), opd, confirmed }
}

fn check_roles(name: &str, roles: &[Role]) -> Result<()> {
    if roles.iter().all(|role| *role == Role::Publik) {
        return Err(Error::NoRole(name.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_row_makes_a_user_the_site() {
        let (roles, opd) = (vec![Role::Admin], Some(SITE.to_owned()));
        let row = UserRow { roles, opd, scram: None, disabled: false, created: SiteTime(0) };
        assert_eq!(principal(SITE, &row, true).opd, None);
        assert_eq!(principal("budi", &row, true).opd, row.opd);
    }
}
