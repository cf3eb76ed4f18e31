//! Plain sentences about messages: their way, their ends, and figures of them.

use rehearsal_gherkin::StepKind::{Given, Then, When};

use super::{ANY, LOST, Rule};

pub(super) const RULES: &[Rule] = &[
    // Declared messages and instances.
    (
        &[Given],
        r"(?:there (?:is|are) )?<n> (?:\w+ )?(?:messages?|jobs?|tasks?|orders?)(?: (?:is|are|in|to be) .*)?",
        "the messages {last}",
    ),
    (
        &[Given],
        r"(?:there is )?an? (?:message|job|task)(?: .*)?",
        "the messages M1",
    ),
    (
        &[Given],
        r"(?:there (?:is|are) |the )?<M>",
        "the messages {M}",
    ),
    (
        ANY,
        r"(?:there (?:is|are) )?<n> (?:running )?(?:instances? of )?<P>(?: (?:run|is running|are running|is up|are up|exist|is started|are started))?",
        "{n} instances of the {P} run",
    ),
    (
        ANY,
        r"<P> (?:runs|is running) (?:in )?<n> (?:instances|times|copies)",
        "{n} instances of the {P} run",
    ),
    (
        &[Given, When],
        r"<M> (?:is|are|has|have|contains?|carry|carries|holds?) (?:an? |the )?(?P<K>[\w-]+)(?: (?:message|content|body|payload|job|pill)s?)?",
        "{M} carries a {K} content",
    ),
    (
        &[Given, When],
        r"<M> (?:is|are|has|have|contains?|carry|carries|holds?) (?:an? |the )?[\w-]+ (?:message|content|body|payload|job|pill)s?",
        "{M} carries a {kind} content",
    ),
    (
        ANY,
        r"(?:<P> )?(?:submits?|sends?|publish(?:es)?|enqueues?|posts?|puts?) (?:all|all the|the|every|all of the|these)(?: declared)? messages?(?: .*)?",
        "all messages are submitted",
    ),
    (
        &[Given, When],
        r"(?:all|the|all the|all of the|every) messages? (?:is|are|gets?|were|was) (?:sent|published|enqueued|posted|queued|delivered to the \w+)(?: .*)?",
        "all messages are submitted",
    ),
    (
        ANY,
        r"(?:(?:the )?(?:client|user|customer|producer) )?(?:submits?|sends?|publish(?:es)?|enqueues?|posts?) <M> (?:again|2 times)",
        "the client submits {M} again",
    ),
    (
        &[Given, When],
        r"<M> (?:is|are|was) (?:submitted|sent|published|enqueued|posted) (?:again|2 times)",
        "the client submits {M} again",
    ),
    (
        ANY,
        r"(?:(?:the )?(?:client|user|customer|producer|api) )?(?:submits?|sends?|publish(?:es)?|enqueues?|posts?) <M>(?: to .*)?",
        "{M} is submitted",
    ),
    (
        &[Given, When],
        r"<M> (?:is|are|was|gets) (?:sent|published|enqueued|posted|put (?:in|on|into) the \w+)",
        "{M} is submitted",
    ),
    // Waiting.
    (
        ANY,
        r"(?:wait |sleep )(?:for )?(?:about )?(?:<t>|\d+)|<t2> pass(?:es)?|nothing happens for <t3>",
        "everything is quiet\n!nothing waits by the clock: wait for what happens, as in `M1 has passed {stage}`",
    ),
    (
        ANY,
        r"(?:wait )?(?:until |till |for )?(?:everything|all|all (?:the )?work|it|the system|processing|all processing) (?:is|has|to be|becomes?)? ?(?:done|finished|complete|completed|processed|settled|idle|over|handled|finishes|quiesced)",
        "everything is quiet",
    ),
    (
        &[Given, When],
        r"(?:wait )?(?:until |till |for )?(?:all|all the|the|every) messages? (?:is|are|have been|to be|has been) (?:processed|done|handled|finished|completed|consumed)",
        "everything is quiet",
    ),
    (
        &[Given, When],
        r"(?:wait )?(?:until |till |for )<M> (?:is|has|was|to be|reaches|has reached|is in|passes)(?: being| been| passed)* <S>",
        "{M} has passed {S}",
    ),
    (
        &[Given, When],
        r"<M> (?:is being|is now being|reaches|has reached|is in|starts|passes) <S>",
        "{M} has passed {S}",
    ),
    // Deliveries.
    (
        ANY,
        r"(?:the )?(?:visibility(?: timeout| time-out)?|lease|lock) (?:of|on|for) <M> (?:ends|expires|runs out|elapses|times out|is over)",
        "the visibility of {M} ends",
    ),
    (
        ANY,
        r"<M> (?:becomes|is) visible again",
        "the visibility of {M} ends",
    ),
    (
        &[Given, When],
        r"<M> (?:is|are|gets|was) (?:delivered|received) (?:again|2 times|a second time)|<M2> (?:is|gets) (?:redelivered|retried)(?: 1 time)?",
        "the visibility of {M} ends",
    ),
    (
        &[Given, When],
        r"(?:the )?(?:queue|broker|[\w-]+) (?:redelivers|delivers) <M>(?: again| 2 times)?",
        "the visibility of {M} ends",
    ),
    (
        &[Then],
        r"<M> (?:is|are|gets|was|were) (?:delivered|received|consumed) again|<M2> (?:is|gets|was|were) redelivered(?: 1 time)?",
        "{M} was received 2 times",
    ),
    (
        &[Then],
        r"<M> (?:is|are|gets|was|were) (?:redelivered|re-delivered|received again) <n> (?:more )?times?",
        "{M} was received {n+1} times",
    ),
    (
        &[Then],
        r"<M> (?:is|are|gets|was|were) (?:delivered|received|consumed|picked up) <n> times?",
        "{M} was received {n} times",
    ),
    (
        &[Then],
        r"<M> (?:is|are|gets|was|were) (?:retried|re-tried|tried again) <n> (?:more )?times?",
        "{M} has {n+1} {attempts}",
    ),
    (
        &[Then],
        r"(?:<M> (?:is|are|gets|was|were) (?:attempted|tried|started|processed|executed|run)|there (?:is|are|were) <n2> attempts? (?:of|for|at) <M2>) ?<n>? ?(?:times?|attempts?)?",
        "{M} has {n} {attempts}",
    ),
    (
        &[Then],
        r"<M> (?:has|had|took|needed|needs) <n> (?:attempts?|tries|retries)(?: started)?",
        "{M} has {n} {attempts}",
    ),
    (
        &[Then],
        r"<M> (?:is|was|are|were) (?:sent|published|enqueued) <n> times?",
        "{M} was sent {n} times",
    ),
    (
        &[Then],
        r"<M> (?:is|was|are|were) (?:not|never) (?:delivered|received|consumed|picked up)",
        "{M} was received 0 times",
    ),
    // Where messages end.
    (
        &[Then],
        r"<M> (?:is|was|are|were|gets|got|has been) (?:lost|missing|dropped|forgotten)",
        LOST,
    ),
    (
        &[Then],
        r"<M> (?:is|are|was|were|remains?|stays?)(?: still| left)* (?:in|on) (?:the )?[\w-]*(?: )?queue",
        "the totals are\n| left in queue | 1 |",
    ),
    (
        &[Then],
        r"<dlq> (?:contains?|has|holds?) <M>",
        "the totals are\n| dead letters | 1 |",
    ),
    (&[Then], r"<M> (?P<E>fails|fail|failed)", "{M} ended as {E}"),
    (
        ANY,
        r"<M> (?:is|was|are|were|goes|went|ends up|ended up|lands|landed|is moved|is sent|was moved)(?: in| to| into| on)? <dlq>|<M2> (?:is|was|gets) dead[- ]?lettered",
        "the totals are\n| dead letters | 1 |",
    ),
    (
        ANY,
        r"<dlq> (?:is|are|stays|remains) empty|(?:nothing|no messages?) (?:is|are|lies|goes|went)?(?: in| to| into)? ?<dlq>|there (?:is|are) no dead[- ]letters?",
        "the totals are\n| dead letters | 0 |",
    ),
    (
        ANY,
        r"<dlq> (?:contains?|has|holds?) <n> (?:messages?|jobs?|entries|entry)|there (?:is|are) <n2> (?:messages? in <dlq>|dead[- ]letters?)|<n3> messages? (?:is|are)(?: in| on)? <dlq>",
        "the totals are\n| dead letters | {n} |",
    ),
    (
        &[Then],
        r"(?:the )?[\w-]*(?: )?queue (?:is|stays) empty|(?:nothing|no messages?) (?:is|are|remains?|stays?)(?: left)?(?: in| on)? (?:the )?[\w-]*(?: )?queue",
        "the totals are\n| left in queue | 0 |",
    ),
    (
        &[Then],
        r"(?:the )?[\w-]*(?: )?queue (?:contains?|has|holds?) <n> (?:messages?|jobs?|entries|entry)|(?:there (?:is|are) )?<n2> messages? (?:is |are |remain |left )*(?:in|on) (?:the )?[\w-]*(?: )?queue",
        "the totals are\n| left in queue | {n} |",
    ),
    (
        &[Then],
        r"(?:all|the|all the|every|all (?:the )?other|the other|the others?|both) (?:messages?|jobs?|ones)? ?(?:is|are|was|were|gets?|ends? (?:up )?as) <E>",
        "M1 to M5 ended as {E}\n!name the messages that are meant",
    ),
    (
        &[Then],
        r"(?:there (?:is|are) )?<n> <E> (?:messages?|jobs?)|<n2> (?:messages?|jobs?|of them) (?:is|are|was|were|ended as|end as) <E2>",
        "the totals are\n| {T} | {n} |",
    ),
    (
        &[Then],
        r"<M> (?:is not|are not|is never|was never|never gets|does not get|never ends as) <E>",
        "{M} never passed {never}",
    ),
    (
        &[Then],
        r"<M> (?:is|are|was|were|gets|got|has|have|ends(?: up)? as|ended(?: up)? as|ends up|ended up)(?: been)? (?:successfully )?<E>",
        "{M} ended as {E}",
    ),
    (
        &[Then],
        r"<M> (?:succeeds?|succeeded|completes?|finishe[sd])(?: successfully)?",
        "{M} ended as {success}",
    ),
    // Figures of services and processes.
    (
        &[Then],
        r"<D> (?:is|was|has) (?:not|never)(?: been)? (?:called|asked|requested|invoked|contacted)",
        "the totals are\n| outside requests | 0 |",
    ),
    (
        &[Then],
        r"(?:there (?:is|are|were) )?<n> outside (?:requests?|calls?)(?: (?:is|are|was|were) (?:made|sent|seen))?",
        "the totals are\n| outside requests | {n} |",
    ),
    (
        &[Then],
        r"(?:<P>|no process|nothing) (?:did not|does not|never|is not) ?(?:crash|crashes|crashed|die|dies|died|fail|exit)",
        "!that no process dies unasked is judged in every scenario, without being asked",
    ),
    (
        &[Then],
        r"<D> (?:is|was|gets|got|receives?|received|has received|sees|saw) ?(?:called|asked|requested|invoked|contacted)? ?<n> (?:times?|requests?|calls?) (?:for|of|by|about) <M>",
        "{M} has {n} outside requests",
    ),
    (
        &[Then],
        r"<D> (?:is|was|gets|got|receives?|received|has received|sees|saw) ?(?:called|asked|requested|invoked|contacted)? ?<n> (?:times?|requests?|calls?)",
        "the totals are\n| outside requests | {n} |",
    ),
    (
        &[Then],
        r"<P> (?:is|was|has been) (?:restarted|re-started) <n> times?|<P2> restart(?:s|ed) <n2> times?",
        "the {P} was started {n+1} times",
    ),
    (
        &[Then],
        r"<P> (?:is|was|has been|gets) started <n> times?",
        "the {P} was started {n} times",
    ),
    (
        &[Then],
        r"<P> (?:is|was|has been|gets|got) killed <n> times?",
        "the {P} was killed {n} times",
    ),
    (
        &[Then],
        r"<P> (?:died|dies|crashed|crashes|has crashed|has died|failed|exited) <n> times?",
        "the {P} died {n} times by itself",
    ),
    (
        &[Then],
        r"<P> (?:exits|exit|ends|ended|terminates|terminated|exited|returns|returned) with (?:exit )?(?:code|status) (?P<code>\d+)",
        "the {P} exited with code {code}",
    ),
    (
        &[Then],
        r#"<P> (?:logs|log|prints|printed|writes|wrote|outputs|has logged) "(?P<quoted>[^"]*)"(?: .*)?"#,
        "the {P} logged \"{quoted}\"",
    ),
    (
        &[Then],
        r#"the logs? of <P> (?:contains?|has|have|shows?) "(?P<quoted>[^"]*)""#,
        "the {P} logged \"{quoted}\"",
    ),
    // Operators.
    (
        ANY,
        r"(?:the |an? )?(?:operator|admin|person) (?P<C>[\w-]+) <M>",
        "the operator runs {C} for {M}",
    ),
    (
        ANY,
        r"(?P<C>[\w-]+) <M>|<M2> (?:is|was|are) (?P<C2>[\w-]+)(?: by (?:the |an? )?operator)?",
        "the operator runs {C} for {M}",
    ),
    (
        ANY,
        r"(?:the |an? )?(?:operator|admin|person) (?P<C>[\w-]+)(?: .*)?",
        "the operator runs {C}",
    ),
];
