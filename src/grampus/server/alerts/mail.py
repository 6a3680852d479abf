"""Sends notifications by SMTP.

`smtplib` blocks, so it runs on a thread. At the deadline the socket is shut down, even while the
thread waits for the mail server. After that, the mail cannot be sent any more.
"""

from __future__ import annotations

import asyncio
import base64
import os
import smtplib
import socket
import ssl
import threading
from collections.abc import Sequence
from contextlib import suppress
from email.header import Header
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import formataddr, formatdate
from urllib.parse import unquote, urlsplit

from grampus.domain.scalars.loopback import is_local_host
from grampus.domain.secrets.connection import Connection
from grampus.domain.secrets.mail_addresses import Mailbox, read_mailboxes
from grampus.ledger.alerts.commands import Part
from grampus.ledger.alerts.titles import plain
from grampus.rpc.address import address
from grampus.scheduler.core.notifications import TryResult
from grampus.server.alerts.errors import describe_text
from grampus.server.alerts.message import Message
from grampus.tasks.failure import TaskFailure
from grampus.tasks.http.route import authorities

#: Default ports of mail servers: with a login, without a login, and with TLS from the beginning.
LOGIN_PORT, RELAY_PORT, TLS_PORT = 587, 25, 465
#: How long to wait for the answer to QUIT, in seconds.
QUIT_TIMEOUT_S = 2.0
#: Answers to RCPT that begin with 5, and still can change: the server wants a login first, or has
#: got too many recipients for one mail (RFC 5321, 4.5.3.1.10).
_TEMPORARY = (530, 552)


def make_mail(connection: Connection, message: Message, now: int) -> EmailMessage:
    """Returns the mail. It is plain text, so nothing in it can be markup. `now` is in wall ms."""
    mail = EmailMessage(policy=SMTP.clone(cte_type="7bit", refold_source="none"))
    senders = read_mailboxes(connection.fields["from"])
    mail.set_raw("From", _address_list(senders))
    mail.set_raw("To", _address_list(read_mailboxes(connection.fields["to"])))
    # An assignment would decode words such as `=?utf-8?q?=0A?=`, which can hide line breaks, and so
    # would the reader's program. Within encoded words they stay text.
    title = plain(message.title)
    charset = "us-ascii" if title.isascii() and "=?" not in title else "utf-8"
    mail.set_raw("Subject", Header(title, charset, 76, "Subject").encode())
    mail["Date"] = formatdate(now / 1000)
    mail["Message-ID"] = f"<{message.id}@{senders[0].address.partition('@')[2]}>"
    # Programs that answer mails do not answer this one.
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(f"{message.title}\n\n{message.body}\n")
    return mail


def _address_list(mailboxes: Sequence[Mailbox]) -> str:
    """Returns the value of `From` or `To`. When `email` folds a list, several versions of Python
    encode the comma between two addresses, or drop the quotes around a name."""
    entries = []
    for name, mailbox in mailboxes:
        if name.isascii():
            entries.append(formataddr((name.replace("=?", "= ?"), mailbox)))
        else:
            entries.append(f"{Header(name, 'utf-8', 76, 'From').encode()} <{mailbox}>")
    line = ", ".join(entries)
    return line if len(line) <= 72 else ",\n ".join(entries)


async def send_mail(
    connection: Connection,
    message: Message,
    timeout_s: float,
    now: int,
    earlier: Sequence[Part] = (),
) -> TryResult:
    """Sends the message, and returns the result after `timeout_s` seconds at most. `now` is in wall
    ms. Recipients whom `earlier` tries have reached, or who were refused for good, are left out."""
    loop, done = asyncio.get_running_loop(), asyncio.Event()
    session = _Session(connection, make_mail(connection, message, now), timeout_s, earlier)

    def run() -> None:
        session.send()
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(done.set)

    # This is a daemon thread, so that a hanging mail server does not keep this process alive.
    threading.Thread(target=run, name="grampus-mail", daemon=True).start()
    try:
        async with asyncio.timeout(timeout_s):
            await done.wait()
    except TimeoutError:
        if session.result is None:
            why = f"{session.server} did not respond within {timeout_s:.0f} s"
            return TryResult(why, session.has_begun_data)
    finally:
        session.abort()
    return session.result or TryResult("the mail was not sent")


class _Session:
    """One connection to a mail server. `send` runs on a thread of its own."""

    def __init__(
        self, connection: Connection, mail: EmailMessage, timeout_s: float, earlier: Sequence[Part]
    ) -> None:
        self._connection = connection
        parts = urlsplit(connection.fields["url"])
        self._host = parts.hostname or ""
        self._user, self._password = unquote(parts.username or ""), unquote(parts.password or "")
        self._is_tls = parts.scheme == "smtps"
        default = TLS_PORT if self._is_tls else LOGIN_PORT if self._user else RELAY_PORT
        self._port = parts.port or default
        #: The mail server in texts for users.
        self.server = address(self._host, self._port)
        self._from = read_mailboxes(connection.fields["from"])[0].address
        recipients = [each.address for each in read_mailboxes(connection.fields["to"])]
        #: The recipients with a final outcome, and the others.
        self._done = [
            each for each in earlier if each.state != "deferred" and each.name in recipients
        ]
        known = {each.name for each in self._done}
        self._to = [each for each in recipients if each not in known]
        self._mail = mail.as_bytes()
        # The caller ends the connection at the deadline. This longer timeout ends the thread if the
        # connection was not open yet at that moment.
        self._timeout_s = timeout_s + 5
        self._smtp: smtplib.SMTP | None = None
        self._is_aborted = False
        #: True from the moment at which the content of the mail is sent. From then on, the server
        #: may have accepted the mail even if its answer is missing.
        self.has_begun_data = False
        self.result: TryResult | None = None

    def abort(self) -> None:
        """Ends the connection. Called on another thread than `send`."""
        self._is_aborted = True
        sock = None if self._smtp is None else self._smtp.sock
        if sock is not None:
            with suppress(OSError):
                # `SSLSocket.shutdown` would change state that the other thread uses.
                socket.socket.shutdown(sock, socket.SHUT_RDWR)

    def send(self) -> None:
        """Sends the mail and sets `result`."""
        if not self._to:
            self.result = self._summarize(self._done)
            return
        try:
            self._connect()
            self._log_in()
            self.result = self._summarize([*self._done, *self._submit()])
        except (smtplib.SMTPException, OSError, ValueError, TaskFailure) as error:
            text = describe_text(_describe(error), self._connection)
            # An answer with an error code proves that the server has not accepted the mail.
            is_refused = isinstance(error, smtplib.SMTPResponseException)
            may_have_arrived = self.has_begun_data and not is_refused
            # Errors of login and sender can be repaired at the server; that of the content not.
            is_final = isinstance(error, smtplib.SMTPDataError) and error.smtp_code >= 500
            self.result = TryResult(f"{self.server}: {text}", may_have_arrived, is_final=is_final)
        finally:
            self._quit()

    def _quit(self) -> None:
        """Ends the session. The result stands, whatever the server answers."""
        smtp = self._smtp
        if smtp is None:
            return
        with suppress(smtplib.SMTPException, OSError):
            if smtp.sock is not None:
                smtp.sock.settimeout(QUIT_TIMEOUT_S)
                smtp.quit()
        smtp.close()

    def _connect(self) -> None:
        # Some relays, such as Google's, refuse a client that names no domain.
        name = socket.gethostname()
        name = name if "." in name else self._from.rpartition("@")[2]
        smtp = (
            smtplib.SMTP_SSL(
                context=authorities(os.environ), timeout=self._timeout_s, local_hostname=name
            )
            if self._is_tls
            else smtplib.SMTP(timeout=self._timeout_s, local_hostname=name)
        )
        # `starttls` checks the certificate against this name.
        smtp._host = self._host  # type: ignore[attr-defined]
        self._smtp = smtp
        code, answer = smtp.connect(self._host, self._port)
        if code != 220:
            raise smtplib.SMTPConnectError(code, answer)
        self._check_time()
        _greet(smtp)
        if not self._is_tls and smtp.has_extn("starttls"):
            smtp.starttls(context=self._make_context())
            _greet(smtp)

    def _make_context(self) -> ssl.SSLContext:
        """Returns the context for STARTTLS. Without a password, the certificate is not checked,
        because relays without a login often have a self-signed one: encryption without a check is
        better than none, as between mail servers. A password is sent only after a check."""
        if self._password:
            return authorities(os.environ)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context

    def _log_in(self) -> None:
        smtp = self._smtp
        assert smtp is not None
        if not self._password:
            return
        if not isinstance(smtp.sock, ssl.SSLSocket) and not is_local_host(self._host):
            raise ValueError("it offers no TLS, so the password is not sent: use smtps://")
        if (self._user + self._password).isascii():
            smtp.login(self._user, self._password)
        else:
            _log_in_with_utf8(smtp, self._user, self._password)

    def _submit(self) -> list[Part]:
        """Sends the mail to all addresses that the server accepts. Returns the outcome of each."""
        smtp = self._smtp
        assert smtp is not None
        code, answer = smtp.mail(self._from)
        if code != 250:
            raise smtplib.SMTPSenderRefused(code, answer, self._from)
        parts = [self._read_answer(recipient, *smtp.rcpt(recipient)) for recipient in self._to]
        if any(part.state == "accepted" for part in parts):
            self._check_time()
            self.has_begun_data = True
            code, answer = smtp.data(self._mail)
            if code != 250:
                raise smtplib.SMTPDataError(code, answer)
        return parts

    def _read_answer(self, recipient: str, code: int, answer: bytes) -> Part:
        if code in (250, 251):
            return Part(recipient, "accepted")
        text = describe_text(f"{code} {_text(answer)}", self._connection)
        is_final = code >= 500 and code not in _TEMPORARY
        return Part(recipient, "refused" if is_final else "deferred", text)

    def _summarize(self, parts: Sequence[Part]) -> TryResult:
        """Returns the result for the outcomes of all recipients. The addresses come before the
        answers, because a long error is cut."""
        missing = [part for part in parts if part.state != "accepted"]
        if not missing:
            return TryResult()
        names = ", ".join(part.name for part in missing)
        answers = "; ".join(dict.fromkeys(part.error for part in missing))
        return TryResult(
            f"{self.server}: {names} {'was' if len(missing) == 1 else 'were'} refused: {answers}",
            is_final=all(part.state == "refused" for part in missing),
            parts=tuple(parts),
        )

    def _check_time(self) -> None:
        if self._is_aborted:
            raise TimeoutError("the time is over")


def _greet(smtp: smtplib.SMTP) -> None:
    """Like `ehlo_or_helo_if_needed`, but keeps the reply of a server that refuses and hangs up."""
    code, answer = smtp.ehlo()
    if code >= 500:  # It may be too old for EHLO.
        with suppress(smtplib.SMTPServerDisconnected):
            code, answer = smtp.helo()
    if code // 100 != 2:
        raise smtplib.SMTPHeloError(code, answer)


def _log_in_with_utf8(smtp: smtplib.SMTP, user: str, password: str) -> None:
    """Logs in like `SMTP.login`, which takes only ASCII. PLAIN is defined for UTF-8 (RFC 4616);
    LOGIN is for servers without it."""

    def encode(text: str) -> str:
        return base64.b64encode(text.encode()).decode()

    offered = smtp.esmtp_features.get("auth", "").upper().split()
    if "PLAIN" in offered:
        lines = ["AUTH PLAIN " + encode(f"\0{user}\0{password}")]
    elif "LOGIN" in offered:
        lines = ["AUTH LOGIN", encode(user), encode(password)]
    else:
        raise ValueError("it offers neither AUTH PLAIN nor LOGIN: use a password in ASCII")
    for line in lines:
        code, answer = smtp.docmd(line)
        if code != 334:
            break
    if code != 235:
        raise smtplib.SMTPAuthenticationError(code, answer)


def _describe(error: Exception) -> str:
    if isinstance(error, smtplib.SMTPResponseException):
        return f"{error.smtp_code} {_text(error.smtp_error)}"
    if isinstance(error, TimeoutError):
        return "no response"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error) or type(error).__name__


def _text(answer: bytes | str) -> str:
    return answer.decode(errors="replace") if isinstance(answer, bytes) else answer
