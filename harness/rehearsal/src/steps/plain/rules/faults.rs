//! Plain sentences about faults, outages and processes.

use super::{ANY, Rule};

pub(super) const RULES: &[Rule] = &[
    // Faults at a moment of a message.
    (
        ANY,
        r"<P> <dying> (?P<side>(?:just |right |shortly )?before)(?: it| is| the)* (?:delet|acknowledg|ack)\w* (?:of )?<M>",
        "the {P} is killed before {calls} of {M} once",
    ),
    (
        ANY,
        r"<P> <dying> (?P<side>(?:just |right |shortly )?after)(?: it| has| is| the)* (?:delet|acknowledg|ack)\w* (?:of )?<M>",
        "the {P} is killed after {calls} of {M} once",
    ),
    (
        ANY,
        r"<P> <dying> <at>",
        "the {P} is killed at {S} of {M} {times}",
    ),
    (
        ANY,
        r"(?:kill|crash) <P>(?: <n> times?)? <at>",
        "the {P} is killed at {S} of {M} {times}",
    ),
    (
        ANY,
        r"<M> (?:kills|crashes) <P>(?: <n> times?)?",
        "{M} carries a {kind} content\n!a kind of content that the manifest says `kills:` of dies by itself; without one, the process is killed at a stage",
    ),
    (
        ANY,
        r"<P> (?:receives|gets|is sent|is hit by|is sent a) (?:a |the )?(?:signal )?(?P<SIG>SIG[A-Z]+) <at>",
        "the {P} gets {SIG} at {S} of {M} {times}",
    ),
    (
        ANY,
        r"<P> (?:is restarted|restarts|is stopped|stops|is shut down|shuts down|is redeployed) <at>",
        "the {P} gets SIGTERM at {S} of {M} {times}",
    ),
    (
        ANY,
        r"<P> (?:is (?:paused|frozen|suspended)|hangs|freezes|gets stuck|is stuck) <at>",
        "the {P} gets SIGSTOP at {S} of {M} {times}",
    ),
    (
        ANY,
        r"<P> (?:waits|is held|is blocked|blocks) <at>",
        "the {P} is held at {S} of {M} {times}",
    ),
    (
        ANY,
        r"<P> (?:loses|lost) (?:its |the )?connection(?: to .*)? <at>",
        "the {P} loses the reply at {S} of {M} {times}",
    ),
    // Connections and networks.
    (
        ANY,
        r"(?:the )?(?:network|connections?|link|wire) (?:between|from) <P> (?:and|to) (?:the )?(?P<D>[\w-]+) (?:is|are|gets|goes) (?:cut|lost|down|broken|interrupted|partitioned|gone|dropped)<rows>",
        "the {D} swallows everything\n| of | {P} |\n{rows}",
    ),
    (
        ANY,
        r"<P> (?:cannot reach|loses|is cut off from|is partitioned from|is disconnected from) (?:its |the )?(?:connection to )?(?:the )?(?P<D>[\w-]+)<rows>",
        "the {D} swallows everything\n| of | {P} |\n{rows}",
    ),
    (
        ANY,
        r"(?:the |all )?connections? (?:to|with|of) <D> (?:is|are|gets|get) (?:lost|cut|broken|reset|dropped|closed|interrupted)<rows>",
        "the {D} resets connections\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:resets|drops|closes|loses|cuts|breaks) (?:its |the |all |every )*connections?<rows>",
        "the {D} resets connections\n{rows}",
    ),
    // A dependency is ill.
    (
        ANY,
        r"<D> <down><rows>",
        "the {D} refuses connections\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:is (?:restarted|rebooted|bounced)|restarts|reboots)<rows>",
        "the {D} dies\n{rows}\n| until | 2s |",
    ),
    (
        ANY,
        r"(?:restart|reboot|bounce) (?:the )?<D>",
        "the {D} dies\n| until | 2s |",
    ),
    (
        ANY,
        r"<D> (?:crashes|dies|is killed|is terminated|is shut down)<rows>",
        "the {D} dies\n{rows}",
    ),
    (
        ANY,
        r"(?:kill|crash|take down|shut down|stop) (?:the )?<D><rows>",
        "the {D} dies\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:freezes|is frozen|is paused|is suspended|is stopped)<rows>",
        "the {D} freezes\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:hangs|is stuck|is blocked|blocks|gets stuck)<rows>",
        "the {D} hangs\n{rows}",
    ),
    (
        ANY,
        r"<D> <silent><rows>",
        "the {D} swallows everything\n{rows}",
    ),
    (
        ANY,
        r"<D> <slow><rows>",
        "the {process} is delayed by 2s at {stage} of any message every time\n!for all calls at once: `the {dependency} hangs`, with `| until | 5s |` below it",
    ),
    (
        ANY,
        r"<D> (?:takes|needs|answers after|responds after|responds in|is delayed by|is slow by) <t>(?: to (?:answer|respond|reply))?",
        "the {process} is delayed by {t} at {stage} of any message every time\n!for all calls at once: `the {dependency} hangs`, with `| until | 5s |` below it",
    ),
    (
        ANY,
        r"<D> (?:returns|answers|responds|replies|fails|throws|gives)(?: with)?(?: an?| the)?(?: HTTP)?(?: status| code| error| response)* (?P<code>[1-5]\d\d)(?: errors?)?<rows>",
        "the {D} answers {code}\n{rows}",
    ),
    (
        ANY,
        r#"<D> (?:returns|answers|responds|replies|fails|throws|gives)(?: with)?(?: an?| the)?(?: error)? "(?P<quoted>[^"]+)"<rows>"#,
        "the {D} answers \"{quoted}\"\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:returns|answers|responds|replies|fails|throws|gives|has)(?: with)?(?: an?| the| only)?(?: internal| server| temporary| transient| HTTP)* (?:errors?|failures?|exceptions?)<rows>",
        "the {D} answers {error}\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:is (?:failing|broken|faulty|out of order)|throttles|is throttled|rate[- ]limits|is rate[- ]limited|rejects (?:all |every )?(?:requests?|calls?))(?: us)?<rows>",
        "the {D} answers {error}\n{rows}",
    ),
    (
        ANY,
        r"<D> (?:is in read[- ]only mode|rejects (?:all |every )?writes?|becomes read[- ]only|fails over|goes read[- ]only|is readonly)<rows>",
        "the {D} is read-only\n{rows}",
    ),
    (ANY, r"<D> <well>", "the {D} is well again"),
    (
        ANY,
        r"<D> <well> after <t>",
        "the {D} refuses connections\n| until | {t} |\n!how long an outage lasts stands in its own table",
    ),
    (
        ANY,
        r"<D> (?:returns|answers|responds|replies|throws|gives)(?: with)?(?: an?| the)?(?: HTTP)?(?: status| code| error| response)* (?P<code>[1-5]\d\d)(?: errors?)? (?:for|of|to) <M>",
        "the {D} answers {code}\n| for | {M} |",
    ),
    (
        ANY,
        r"<D> (?:never answers|does not answer|does not respond to|never responds to|ignores) <M>",
        "the {D} swallows everything\n| for | {M} |",
    ),
    (
        ANY,
        r"<D> (?:fails|errors)(?: the first)? <n> times?(?: for <M>)",
        "the {D} answers {error}\n| for | {M} |\n| until | {n} calls |",
    ),
    (
        ANY,
        r"<D> (?:fails|errors)(?: the first)? <n> times?",
        "the {D} answers {error}\n| until | {n} calls |",
    ),
    (
        ANY,
        r"(?:the outage|the failure|everything|the problem) (?:of <D> )?(?:is over|ends|is back|recovers|is well again|comes back)",
        "the {dependency} is well again\n!faults at stages end by `all faults are over`",
    ),
    // Processes, now.
    (
        ANY,
        r"<P> (?:is |gets )?(?:down|stopped|offline|unavailable|shut down|shuts down|goes down|is down|is shut down)(?: for <t>)?",
        "the {P} is stopped\n!nothing waits by the clock: let it be down while other things happen, then write `the {process} is started`",
    ),
    (
        ANY,
        r"<P> (?:crashes|dies|is killed|is terminated|gets killed|is crashed|exits|fails|panics|is SIGKILLed|is OOM[- ]killed|runs out of memory)",
        "the {P} is killed",
    ),
    (ANY, r"(?:kill|crash) <P>", "the {P} is killed"),
    (
        ANY,
        r"(?:restart|bounce|reboot|redeploy) <P>",
        "the {P} is restarted",
    ),
    (
        ANY,
        r"<P> (?:is (?:rebooted|bounced|redeployed)|reboots|is restarted|restarts)(?: after .*)?",
        "the {P} is restarted",
    ),
    (ANY, r"(?:stop|shut down) <P>", "the {P} is stopped"),
    (ANY, r"(?:start|boot) <P>", "the {P} is started"),
    (ANY, r"<P> <well>", "the {P} is started"),
    (
        ANY,
        r"<P> (?:is (?:paused|frozen|suspended)|hangs|freezes|gets stuck|is stuck)(?: for <t>)?",
        "the {P} gets SIGSTOP\n!it stands until `the {process} goes on`",
    ),
    (
        ANY,
        r"(?:pause|freeze|suspend) <P>",
        "the {P} gets SIGSTOP\n!it stands until `the {process} goes on`",
    ),
    (
        ANY,
        r"<P> (?:is (?:resumed|continued|unpaused|unfrozen)|resumes|continues)",
        "the {P} goes on",
    ),
    (
        ANY,
        r"<P> (?:receives|gets|is sent|is hit by) (?:a |the )?(?:signal )?(?P<SIG>SIG[A-Z]+)",
        "the {P} gets {SIG}",
    ),
];
