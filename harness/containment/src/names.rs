//! Gives every host name a loopback address of its own.
//!
//! A process connects to an IP address, but the manifest has names. The address therefore has to
//! identify the name that was looked up. No query reaches a real name server.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, Ipv4Addr};

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

/// The start of the addresses for names. The lower half of 127/8 has the ones that people use.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 128, 0, 0);
/// The range stops short of 127.255.255.255, which is for broadcasts.
const ADDRESS_COUNT: u64 = 127 << 16;
/// An answer never changes, so a client may keep it for as long as it likes.
const TTL_SECONDS: u32 = 86_400;

/// The names that the processes of a rehearsal have looked up.
#[derive(Debug, Default)]
pub(crate) struct Names(BTreeMap<IpAddr, String>);

impl Names {
    /// Returns the address of `name`. It comes from a hash, so that a system that stores it has the
    /// same state in every test.
    pub(crate) fn assign(&mut self, name: &str) -> Ipv4Addr {
        let mut hasher = DefaultHasher::new();
        loop {
            // After a collision, hashing the name once more gives another address.
            name.hash(&mut hasher);
            let offset = u32::try_from(hasher.finish() % ADDRESS_COUNT).expect("the count fits");
            let ip = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + offset);
            if self.0.entry(ip.into()).or_insert_with(|| name.to_owned()) == name {
                return ip;
            }
        }
    }

    pub(crate) fn of(&self, ip: IpAddr) -> Option<&str> {
        self.0.get(&ip).map(String::as_str)
    }
}

/// Returns the reply to a DNS query, or `None` if it is not one. Names have only A records.
pub(crate) fn answer(query: &[u8], resolve: impl FnOnce(&str) -> Ipv4Addr) -> Option<Vec<u8>> {
    let query = Packet::parse(query).ok()?;
    let question = query.questions.first()?;
    let mut reply = Packet::new_reply(query.id());
    // Without these flags, resolvers take an empty answer for a referral and ask another server.
    reply.set_flags(
        PacketFlag::AUTHORITATIVE_ANSWER
            | PacketFlag::RECURSION_DESIRED
            | PacketFlag::RECURSION_AVAILABLE,
    );
    reply.questions.push(question.clone());
    match question.qtype {
        QTYPE::TYPE(TYPE::A) => {
            let name = question.qname.clone();
            let ip = resolve(&name.to_string().to_ascii_lowercase());
            let record = ResourceRecord::new(name, CLASS::IN, TTL_SECONDS, RData::A(ip.into()));
            reply.answers.push(record);
        }
        QTYPE::TYPE(TYPE::PTR) => *reply.rcode_mut() = RCODE::NameError,
        _ => {}
    }
    reply.build_bytes_vec().ok()
}

#[cfg(test)]
mod tests {
    use simple_dns::{Name, Question};

    use super::*;

    #[test]
    fn a_name_has_the_same_address_in_every_rehearsal_unless_it_is_taken() {
        let ip = Names::default().assign("db");
        let mut names = Names::default();
        names.assign("cache");
        assert_eq!(names.assign("db"), ip);

        let mut crowded = Names([(ip.into(), "other".to_owned())].into());
        let moved = crowded.assign("db");
        assert_eq!(crowded.of(moved.into()), Some("db"));
        assert_eq!(crowded.of(ip.into()), Some("other"));
    }

    #[test]
    fn only_a_query_for_an_ipv4_address_has_an_answer() {
        for (kind, code, count) in [
            (TYPE::A, RCODE::NoError, 1),
            (TYPE::AAAA, RCODE::NoError, 0),
            (TYPE::PTR, RCODE::NameError, 0),
        ] {
            let mut query = Packet::new_query(7);
            let name = Name::new_unchecked("My_DB.example");
            let question = Question::new(name, kind.into(), CLASS::IN.into(), false);
            query.questions.push(question);
            let reply = answer(&query.build_bytes_vec().unwrap(), |name| {
                assert_eq!(name, "my_db.example");
                FIRST_ADDRESS
            });
            let reply = Packet::parse(reply.as_ref().unwrap()).unwrap();
            assert_eq!(
                (reply.id(), reply.rcode(), reply.answers.len()),
                (7, code, count)
            );
        }
        assert_eq!(answer(b"jobs:1|c", |_| FIRST_ADDRESS), None);
    }
}
