//! Follows just enough of PostgreSQL's protocol to know which statements a connection runs, and when each ends. `[P]`

use std::collections::VecDeque;

use ottla_types::SortedMap;

use super::sql;
use super::wire::{MAX_BUFFERED_BYTES, Message, Problem};
use crate::steps::Statement;

/// The codes in the first message of a connection.
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
const MAJOR_VERSION: u32 = 3;
/// A connection may have this many prepared statements, portals, and statements that wait for their responses.
const MAX_STATEMENTS: usize = 100_000;
/// This stands for the number of rows of a statement that has failed.
const FAILED: u64 = u64::MAX;

/// The server owes a response for each of these, in their order. `None` is a chore.
enum Pending {
    /// A simple query, which ends with ReadyForQuery.
    Query(Option<Statement>),
    /// An Execute, which ends with its own message.
    Execute(Option<Statement>),
    Sync,
}

/// This is the state of one connection.
#[derive(Default)]
pub struct Postgres {
    /// True if the client has asked for TLS, and has not gone on without it.
    pub awaits_tls: bool,
    has_started: bool,
    prepared: SortedMap<Vec<u8>, Statement>,
    portals: SortedMap<Vec<u8>, Statement>,
    pending: VecDeque<Pending>,
    /// The key of the last statement that was sent, and the number of rows of the last that has ended.
    last: (u64, u64),
}

fn number_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Returns true if a connection that begins with these eight bytes is one to PostgreSQL.
pub fn is_start(bytes: &[u8]) -> bool {
    let is_known =
        |code: u32| code >> 16 == MAJOR_VERSION || code == SSL_REQUEST || code == GSS_REQUEST;
    number_at(bytes, 0).is_some_and(|it| (8..=10_000).contains(&it))
        && number_at(bytes, 4).is_some_and(is_known)
}

/// Returns the length of the message whose length field is at `at`, once all of it is there.
fn whole(bytes: &[u8], at: usize) -> Result<Option<usize>, Problem> {
    match number_at(bytes, at).map(|it| it as usize) {
        Some(..4) => Err(Problem::Malformed),
        Some(length) if length > MAX_BUFFERED_BYTES => Err(Problem::TooLarge),
        length => Ok(length.map(|it| at + it).filter(|it| *it <= bytes.len())),
    }
}

impl Postgres {
    /// Reads the client's next message, if `bytes` begins with a whole one.
    pub fn request(&mut self, bytes: &[u8]) -> Result<Option<Message>, Problem> {
        let Some(length) = whole(bytes, usize::from(self.has_started))? else { return Ok(None) };
        let mut message = Message { length, ..Message::default() };
        if !self.has_started {
            self.awaits_tls =
                matches!(number_at(&bytes[..length], 4), Some(SSL_REQUEST | GSS_REQUEST));
            self.has_started = !self.awaits_tls;
            if self.has_started {
                // The login ends with ReadyForQuery too.
                self.pending.push_back(Pending::Sync);
            }
            message.reply = self.awaits_tls.then_some(b"N");
            return Ok(Some(message));
        }
        let mut strings = bytes[5..length].split(|it| *it == 0);
        let [first, second] = [(); 2].map(|()| strings.next().unwrap_or_default());
        let assign = |map: &mut SortedMap<Vec<u8>, Statement>,
                      name: &[u8],
                      statement: Option<Statement>| match statement {
            Some(statement) => drop(map.insert(name.to_vec(), statement)),
            None => drop(map.remove(name)),
        };
        match (bytes[0], first) {
            (b'Q', _) => {
                message.statement = self.sent(sql::statement(&String::from_utf8_lossy(first)));
                self.pending.push_back(Pending::Query(message.statement.clone()));
            }
            (b'P', _) => {
                assign(&mut self.prepared, first, sql::statement(&String::from_utf8_lossy(second)))
            }
            (b'B', _) => assign(&mut self.portals, first, self.prepared.get(second).cloned()),
            (b'E', _) => {
                // A cursor's portal is executed again for more rows, which is no new step.
                let statement = self.portals.remove(first);
                message.statement = self.sent(statement);
                self.pending.push_back(Pending::Execute(message.statement.clone()));
            }
            (b'C', [b'S', name @ ..]) => assign(&mut self.prepared, name, None),
            (b'S' | b'F', _) => self.pending.push_back(Pending::Sync),
            _ => {}
        }
        // The server looks only at the first 63 bytes of a name.
        let has_long_name = matches!(bytes[0], b'P' | b'B') && first.len() > 1024;
        if has_long_name
            || self.prepared.len() + self.portals.len() + self.pending.len() > MAX_STATEMENTS
        {
            return Err(Problem::TooLarge);
        }
        Ok(Some(message))
    }

    /// Identifies a COMMIT by the statement before it. A transaction without a statement is a chore.
    fn sent(&mut self, statement: Option<Statement>) -> Option<Statement> {
        let statement = statement?;
        if statement.name != "COMMIT" {
            self.last.0 = statement.key;
            return Some(statement);
        }
        let before = Some(std::mem::take(&mut self.last.0)).filter(|it| *it != 0)?;
        let variant = self.pending.is_empty().then_some(self.last.1);
        Some(Statement { variant, ..Statement::new("COMMIT", &before, false) })
    }

    /// Reads the server's next message, if `bytes` begins with a whole one. Its statement is the one that has ended.
    pub fn response(&mut self, bytes: &[u8]) -> Result<Option<Message>, Problem> {
        let Some(length) = whole(bytes, 1)? else { return Ok(None) };
        let mut ended = None;
        if let b'C' | b's' | b'I' | b'E' = bytes[0] {
            // The server ignores a Sync during COPY.
            while bytes[0] == b'C'
                && self.pending.pop_front_if(|it| matches!(it, Pending::Sync)).is_some()
            {
            }
            let tag = String::from_utf8_lossy(&bytes[5..length]);
            let rows = tag.trim_end_matches('\0').rsplit(' ').next().and_then(|it| it.parse().ok());
            let rows = if bytes[0] == b'E' { Some(FAILED) } else { rows };
            if let Some(Pending::Query(Some(_)) | Pending::Execute(Some(_))) = self.pending.front()
            {
                self.last.1 = rows.unwrap_or(self.last.1);
            }
            if let Some(Pending::Execute(statement)) =
                self.pending.pop_front_if(|it| matches!(it, Pending::Execute(_)))
            {
                ended = statement;
            }
        } else if bytes[0] == b'Z' {
            // After an error, the server skips everything up to the next Sync.
            while self.pending.pop_front_if(|it| matches!(it, Pending::Execute(_))).is_some() {}
            if let Some(Pending::Query(statement)) = self.pending.pop_front() {
                ended = statement;
            }
        }
        let statement = ended.map(|it| Statement { variant: Some(self.last.1), ..it });
        Ok(Some(Message { length, statement, ..Message::default() }))
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};

    use super::*;
    use crate::proxy::wire::Wire;
    use crate::proxy::wire::tests::read_in_pieces;

    const STARTUP: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f\0\0\0\x0d\0\x03\0\0a\0b\0\0";

    fn message(kind: char, body: &str) -> Vec<u8> {
        [&[kind as u8][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
    }

    /// Returns what a client and its server send, and the names of the statements with their numbers of rows.
    fn conversation(dice: &Random) -> ([Vec<u8>; 2], Vec<(String, u64)>) {
        let (mut client, mut server) =
            (STARTUP.to_vec(), [message('R', "\0\0\0\0"), message('Z', "I")].concat());
        let mut expected = Vec::new();
        for table in 0..dice.below(6) {
            let (text, rows) = (format!("DELETE FROM t{table} WHERE a = 'Q\u{e9}'"), dice.below(3));
            let (parse, done) = (
                message('P', &format!("s{table}\0{text}\0\0\0")),
                message('C', &format!("DELETE {rows}\0")),
            );
            let run =
                [message('B', &format!("\0s{table}\0\0\0\0\0\0\0")), message('E', "\0\0\0\0\0")]
                    .concat();
            let (sync, ready, name) =
                (message('S', ""), message('Z', "I"), format!("DELETE t{table}"));
            let query = |text: &str| message('Q', &format!("{text}\0"));
            let (sent, received, ended) = match dice.below(4) {
                0 => {
                    let [begun, committed] = ["BEGIN\0", "COMMIT\0"]
                        .map(|it| [message('C', it), ready.clone()].concat());
                    let sent = vec![query("BEGIN"), query(&text), query("COMMIT")];
                    (
                        sent,
                        vec![begun, done, ready, committed],
                        vec![(name, rows), ("COMMIT".to_owned(), rows)],
                    )
                }
                1 => (
                    vec![parse, sync.clone(), run, sync],
                    vec![message('1', ""), ready.clone(), done, ready],
                    vec![(name, rows)],
                ),
                2 => (
                    vec![parse, run.clone(), run, sync],
                    vec![done.clone(), done, ready],
                    vec![(name, rows); 2],
                ),
                _ => (
                    vec![parse, run.clone(), run, sync],
                    vec![message('E', "SERROR\0\0"), ready],
                    vec![(name, FAILED)],
                ),
            };
            client.extend(sent.concat());
            server.extend(received.concat());
            expected.extend(ended);
        }
        ([client, server], expected)
    }

    #[test]
    fn the_statements_do_not_depend_on_how_the_bytes_are_split() {
        each_seed(500, |seed| {
            let (dice, mut wire) = (Random::from_seed(seed), Wire::default());
            let ([client, server], expected) = conversation(&dice);
            let sent = read_in_pieces(&client, &dice, &mut |it| wire.request(it)).unwrap();
            assert_eq!(sent[0].reply, Some(&b"N"[..]));
            assert_eq!(sent.iter().map(|it| it.length).sum::<usize>(), client.len());
            let received = read_in_pieces(&server, &dice, &mut |it| wire.response(it)).unwrap();
            let ended = received
                .into_iter()
                .filter_map(|it| it.statement)
                .map(|it| (it.name, it.variant.unwrap()));
            assert_eq!(Vec::from_iter(ended), expected);
        });
    }

    #[test]
    fn any_bytes_are_read_or_refused() {
        let dice = Random::from_seed(1);
        let conversations = Vec::from_iter((0..8).map(|_| conversation(&dice).0.concat()));
        fuzz(3000, &conversations, |bytes| {
            let mut postgres = Postgres::default();
            drop(read_in_pieces(bytes, &dice, &mut |it| postgres.request(it)));
            drop(read_in_pieces(
                bytes.get(STARTUP.len()..).unwrap_or_default(),
                &dice,
                &mut |it| postgres.response(it),
            ));
        });
    }
}
