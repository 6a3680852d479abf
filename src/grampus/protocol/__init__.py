"""All messages between the processes of a cluster, as one tagged union with one version number.

A worker connects, sends `Hello` with the role `worker`, receives `Welcome`, and requests a worker
session with `Register`. After that both sides send messages at any time. `DESIGN.md`
describes the format. New fields are added at the end of a struct, with a default.
"""

from __future__ import annotations

from grampus.protocol.attempts import (
    ERROR_LIMIT,
    MAX_RUNS_TO_CHECK,
    Ack,
    ApiAccess,
    Assign,
    ExceptionNames,
    FindDeleted,
    Forget,
    Invocation,
    Kill,
    ModelFiles,
    Report,
    Reports,
    RunEnded,
    Sync,
    Synced,
    WarnAttempt,
)
from grampus.protocol.diagnostics import Diagnostics, GetDiagnostics
from grampus.protocol.endpoints import (
    CallBack,
    EndpointContext,
    EndpointHealth,
    Health,
    HealthAck,
    OfferRelay,
    RelayChecked,
)
from grampus.protocol.handshake import Goodbye, Hello, LedgerRank, Stamp, Welcome, accept_welcome
from grampus.protocol.joining import (
    AuthorityResponse,
    GetAuthority,
    GetStanding,
    GetToken,
    Join,
    Joined,
    Renew,
    Renewed,
    SignedStanding,
    Standing,
    TokenResponse,
)
from grampus.protocol.keys import KeysRequest, KeysResponse
from grampus.protocol.leader_questions import (
    ClockStatusResponse,
    ClusterRequest,
    ClusterResponse,
    ConnectedWorker,
    ConnectedWorkersResponse,
    ExplanationResponse,
    GetClockStatus,
    GetConnectedWorkers,
    GetExplanation,
    TakeOver,
    WorkersCutOff,
)
from grampus.protocol.listeners import GetListeners, Listeners
from grampus.protocol.logs import (
    CopyLogs,
    LogPart,
    LogsStored,
    NamedLogPart,
    PutLogs,
    ReadLogCopy,
)
from grampus.protocol.packages import PackagesPinned, PinPackages, PinScope
from grampus.protocol.peers import (
    GetLedger,
    LedgerPiece,
    Propose,
    Proposed,
    PutSnapshot,
    PutSnapshotResponse,
    RaftMessages,
    ReadIndex,
    ReadIndexed,
    StampUpdate,
)
from grampus.protocol.session import (
    Drain,
    Draining,
    EnvironmentState,
    Leave,
    Left,
    Load,
    MakeEnvironment,
    OpenBulk,
    OpenPassage,
    PassageGrant,
    Ping,
    Pong,
    RedirectToLeader,
    Register,
    Registered,
)
from grampus.protocol.traffic import (
    GetRecentRequests,
    GetTraffic,
    RecentRequests,
    ServiceTraffic,
    Traffic,
    TrafficCounted,
    VersionTraffic,
)
from grampus.protocol.transfers import (
    BlobContents,
    BlobPiece,
    BlobSizes,
    GetBlob,
    GetBlobs,
    HasBlob,
    HasBlobs,
    LogChunk,
    OpenStream,
    PutBlob,
    PutBlobs,
    ReadLog,
    StreamGrant,
)
from grampus.protocol.version import (
    BULK_FRAME,
    CONTROL_FRAME,
    HELLO_FRAME,
    HELLO_TIMEOUT,
    KEYS_FRAME,
    PROTOCOL_VERSION,
    version_mismatch_reason,
)
from grampus.protocol.visits import CommandReady, ConnectCommand, OpenPort, PortOpened, StartCommand
from grampus.protocol.vitals import GetVitals, Stopping, Vitals

__all__ = [
    "BULK_FRAME",
    "CONTROL_FRAME",
    "ERROR_LIMIT",
    "HELLO_FRAME",
    "HELLO_TIMEOUT",
    "KEYS_FRAME",
    "MAX_RUNS_TO_CHECK",
    "PROTOCOL_VERSION",
    "Ack",
    "ApiAccess",
    "Assign",
    "AuthorityResponse",
    "BlobContents",
    "BlobPiece",
    "BlobSizes",
    "CallBack",
    "ClockStatusResponse",
    "ClusterRequest",
    "ClusterResponse",
    "CommandReady",
    "ConnectCommand",
    "ConnectedWorker",
    "ConnectedWorkersResponse",
    "CopyLogs",
    "Diagnostics",
    "Drain",
    "Draining",
    "EndpointContext",
    "EndpointHealth",
    "EnvironmentState",
    "ExceptionNames",
    "ExplanationResponse",
    "FindDeleted",
    "Forget",
    "GetAuthority",
    "GetBlob",
    "GetBlobs",
    "GetClockStatus",
    "GetConnectedWorkers",
    "GetDiagnostics",
    "GetExplanation",
    "GetLedger",
    "GetListeners",
    "GetRecentRequests",
    "GetStanding",
    "GetToken",
    "GetTraffic",
    "GetVitals",
    "Goodbye",
    "HasBlob",
    "HasBlobs",
    "Health",
    "HealthAck",
    "Hello",
    "Invocation",
    "Join",
    "Joined",
    "KeysRequest",
    "KeysResponse",
    "Kill",
    "Leave",
    "LedgerPiece",
    "LedgerRank",
    "Left",
    "Listeners",
    "Load",
    "LogChunk",
    "LogPart",
    "LogsStored",
    "MakeEnvironment",
    "Message",
    "ModelFiles",
    "NamedLogPart",
    "OfferRelay",
    "OpenBulk",
    "OpenPassage",
    "OpenPort",
    "OpenStream",
    "PackagesPinned",
    "PassageGrant",
    "PinPackages",
    "PinScope",
    "Ping",
    "Pong",
    "PortOpened",
    "Propose",
    "Proposed",
    "PutBlob",
    "PutBlobs",
    "PutLogs",
    "PutSnapshot",
    "PutSnapshotResponse",
    "RaftMessages",
    "ReadIndex",
    "ReadIndexed",
    "ReadLog",
    "ReadLogCopy",
    "RecentRequests",
    "RedirectToLeader",
    "Register",
    "Registered",
    "RelayChecked",
    "Renew",
    "Renewed",
    "Report",
    "Reports",
    "RunEnded",
    "ServiceTraffic",
    "SignedStanding",
    "Stamp",
    "StampUpdate",
    "Standing",
    "StartCommand",
    "Stopping",
    "StreamGrant",
    "Sync",
    "Synced",
    "TakeOver",
    "TokenResponse",
    "Traffic",
    "TrafficCounted",
    "VersionTraffic",
    "Vitals",
    "WarnAttempt",
    "Welcome",
    "WorkersCutOff",
    "accept_welcome",
    "version_mismatch_reason",
]

Message = (
    Hello
    | Welcome
    | Goodbye
    | Register
    | Registered
    | RedirectToLeader
    | Ping
    | Pong
    | Drain
    | Draining
    | Leave
    | Left
    | OpenBulk
    | OpenPassage
    | PassageGrant
    | OfferRelay
    | RelayChecked
    | CallBack
    | Assign
    | Kill
    | Sync
    | Synced
    | Report
    | Reports
    | Ack
    | Load
    | MakeEnvironment
    | PinPackages
    | PackagesPinned
    | Health
    | HealthAck
    | Forget
    | FindDeleted
    | RunEnded
    | WarnAttempt
    | ReadLog
    | LogChunk
    | HasBlob
    | GetBlob
    | PutBlob
    | BlobPiece
    | PutBlobs
    | OpenStream
    | StreamGrant
    | HasBlobs
    | GetBlobs
    | BlobContents
    | BlobSizes
    | RaftMessages
    | StampUpdate
    | GetVitals
    | Vitals
    | Stopping
    | Propose
    | Proposed
    | ReadIndex
    | ReadIndexed
    | PutSnapshot
    | PutSnapshotResponse
    | GetLedger
    | LedgerPiece
    | GetStanding
    | SignedStanding
    | GetToken
    | TokenResponse
    | GetAuthority
    | AuthorityResponse
    | Join
    | Joined
    | Renew
    | Renewed
    | ClusterRequest
    | ClusterResponse
    | GetExplanation
    | ExplanationResponse
    | GetConnectedWorkers
    | ConnectedWorkersResponse
    | GetClockStatus
    | ClockStatusResponse
    | WorkersCutOff
    | TakeOver
    | KeysRequest
    | KeysResponse
    | Traffic
    | TrafficCounted
    | GetRecentRequests
    | RecentRequests
    | GetTraffic
    | ServiceTraffic
    | GetListeners
    | Listeners
    | PutLogs
    | LogsStored
    | CopyLogs
    | ReadLogCopy
    | StartCommand
    | ConnectCommand
    | CommandReady
    | OpenPort
    | PortOpened
    | GetDiagnostics
    | Diagnostics
)
