"""The role that each operation of the API needs, and the name on which it needs it.

Rule: every route has a row, or the server doesn't start. The matrix in
`tests/integration/access/test_api_rights_table.py` and the page `docs/reference/routes.md` are made
from this table.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from grampus.domain.access.roles import Role

GUEST, VIEWER, OPERATOR, AUTHOR, ADMIN = Role


class On(Enum):
    """The subject of an operation. The values are for the manual."""

    OPEN = "needs no credential"
    CALLER = "the caller's own account"
    ANY = "any pattern"
    ALL = "`*`"
    # `rights.check_route` takes these from the address.
    WORKFLOW = "the workflow"
    SERVICE = "the service"
    MODEL = "the model"
    DATASET = "the dataset"
    SCHEDULE = "the schedule's workflow"
    HOOK = "the hook"
    TOPIC = "the topic"
    PATTERN = "the item's whole pattern"
    # `find_run` and `find_backfill` check these.
    RUN = "the run's workflow"
    BACKFILL = "the backfill's workflow"
    # For these, `check_route` requires the role on any pattern, and the route does the rest.
    LIST = "any pattern; shows only what you may see"
    BODY = "the names in the request"
    SOURCE = "all workflows and services of the project"
    SCHEDULED = "all scheduled workflows of the project"
    FILE = "a definition or model with this file, unless you uploaded it"
    KEY = "the key's name if a team has it, or else any pattern"
    NOTE = "the note's top folder; any pattern for `shared/` and your home"
    OWN = "any pattern; only your own, unless you are an admin"
    DAG = "the DAG's workflow"
    ROUTE = "what the request refers to"


class Rule(NamedTuple):
    role: Role
    on: On
    #: The role that is enough for the credential of a task, within its scope.
    tasks: Role


def _rows(role: Role, on: On, *operations: str, tasks: Role | None = None) -> dict[str, Rule]:
    return dict.fromkeys(operations, Rule(role, on, tasks or role))


RULES: dict[str, Rule] = {
    **_rows(GUEST, On.OPEN, "isAlive", "isReady", "getOpenAPI", "login", "sendHook"),
    **_rows(GUEST, On.OPEN, "getLoginMethods", "startSingleSignOn", "checkInvitation"),
    **_rows(GUEST, On.CALLER, "logout", "createLoginCode", "changePassword"),
    **_rows(ADMIN, On.ALL, "inviteUser"),
    # Users, tokens and the audit log
    **_rows(GUEST, On.CALLER, "getMe", "listApiTokens", "createApiToken", "revokeApiToken"),
    **_rows(ADMIN, On.ALL, "listUsers", "getUser", "addUser", "disableUser", "enableUser"),
    **_rows(ADMIN, On.ALL, "grantRole", "revokeRole", "renewNodeToken", "listAudit"),
    # Workflows
    **_rows(VIEWER, On.LIST, "listWorkflows", "searchWorkflows", "getOverview"),
    **_rows(VIEWER, On.WORKFLOW, "getWorkflow", "getGraph", "getGrid", "listVersions"),
    **_rows(OPERATOR, On.WORKFLOW, "pauseWorkflow", "resumeWorkflow"),
    **_rows(VIEWER, On.WORKFLOW, "getDefinitionText", "getDiff", "getPackages"),
    **_rows(AUTHOR, On.WORKFLOW, "deleteWorkflow", "listSourceFiles", "getSourceFile"),
    **_rows(AUTHOR, On.BODY, "applyWorkflow", "applyWorkflows", "startTrial"),
    **_rows(AUTHOR, On.BODY, "deploy", "planDeployment"),
    **_rows(AUTHOR, On.SOURCE, "rollBackDeployment"),
    **_rows(VIEWER, On.LIST, "getSource"),
    **_rows(AUTHOR, On.WORKFLOW, "rollBackWorkflow", "recordOrigin", "refreshPackages"),
    **_rows(AUTHOR, On.ANY, "putBundle"),
    **_rows(AUTHOR, On.FILE, "hasBundle", "listBundleFiles"),
    # Runs
    **_rows(VIEWER, On.LIST, "listRuns", "listBackfills", "searchLogs"),
    **_rows(VIEWER, On.RUN, "getRun", "listTasks", "getTask", "listElements", "getResult"),
    **_rows(VIEWER, On.RUN, "getStory", "explainRun", "streamEvents", "readLogs"),
    **_rows(VIEWER, On.RUN, "exportTable", "getTable"),
    **_rows(AUTHOR, On.RUN, "getTaskInputs"),
    # Apart from admins, these are only for the person who applied the run's version.
    **_rows(AUTHOR, On.RUN, "startCommand", "connectCommand", "openPort"),
    **_rows(VIEWER, On.RUN, "listRunMetrics", "listTaskFiles", "getTaskFile", "getRenderedInputs"),
    **_rows(OPERATOR, On.BODY, "startRun", "startRuns", "startBackfill", "previewBackfill"),
    **_rows(OPERATOR, On.BODY, "planRerun"),
    **_rows(OPERATOR, On.RUN, "cancelRun", "pauseRun", "resumeRun", "retryRun"),
    **_rows(OPERATOR, On.RUN, "cancelTask", "setTask", "declareLost"),
    **_rows(VIEWER, On.RUN, "listCalls", "getRunPackages"),
    # These also require the credential of a dynamic run's live driver.
    **_rows(OPERATOR, On.ANY, "addCalls", "putCallArguments", "getCallValue"),
    **_rows(VIEWER, On.LIST, "listQuestions"),
    # `domain.access.approvers` decides who may answer: operators, or the viewers that `who` names.
    **_rows(VIEWER, On.RUN, "getQuestion", "answerTask"),
    **_rows(AUTHOR, On.RUN, "deleteRun"),
    **_rows(OPERATOR, On.BODY, "cancelRuns"),
    **_rows(AUTHOR, On.BODY, "deleteRuns"),
    **_rows(OPERATOR, On.BODY, "acceptOutdated"),
    **_rows(VIEWER, On.BACKFILL, "getBackfill"),
    **_rows(OPERATOR, On.BACKFILL, "steerBackfill"),
    # Schedules and events
    **_rows(VIEWER, On.LIST, "listSchedules", "upcomingTicks", "listDates", "listHooks"),
    **_rows(VIEWER, On.SCHEDULE, "getSchedule", "nextTicks", "listTicks", "getCalendar"),
    **_rows(OPERATOR, On.SCHEDULE, "pauseSchedule", "resumeSchedule"),
    **_rows(OPERATOR, On.SCHEDULED, "pauseProject", "resumeProject"),
    **_rows(OPERATOR, On.SCHEDULE, "replayEvents", "discardEvents"),
    **_rows(VIEWER, On.TOPIC, "followTopic"),
    **_rows(OPERATOR, On.TOPIC, "publishEvent", "listListeners"),
    **_rows(AUTHOR, On.HOOK, "putHook", "deleteHook"),
    **_rows(ADMIN, On.ALL, "trustClock"),
    # Services
    **_rows(VIEWER, On.LIST, "listServices"),
    **_rows(VIEWER, On.SERVICE, "getService", "getServiceStory"),
    **_rows(VIEWER, On.SERVICE, "getServiceTraffic", "getServiceExample"),
    **_rows(OPERATOR, On.SERVICE, "scaleService", "restartService", "stopService"),
    **_rows(OPERATOR, On.SERVICE, "rollBackService", "updateService"),
    **_rows(AUTHOR, On.SERVICE, "deleteService", "getServiceToken"),
    **_rows(AUTHOR, On.SERVICE, "listServiceRecords", "getRecordedOutputs"),
    **_rows(AUTHOR, On.BODY, "applyService"),
    **_rows(GUEST, On.ROUTE, "createServiceLink", "getServiceAddress", "tryService"),
    # Models
    **_rows(VIEWER, On.LIST, "listModels", "listModelsOfRun"),
    **_rows(VIEWER, On.MODEL, "getModel", "getModelVersion", "getModelLineage"),
    **_rows(VIEWER, On.SERVICE, "listServedModels"),
    **_rows(AUTHOR, On.MODEL, "addModelVersion", tasks=OPERATOR),
    **_rows(AUTHOR, On.MODEL, "setModelAlias", "rollBackModelAlias", tasks=OPERATOR),
    **_rows(AUTHOR, On.MODEL, "deleteModel", "deleteModelVersion", "deleteModelAlias"),
    **_rows(AUTHOR, On.ANY, "putModelFile", tasks=OPERATOR),
    **_rows(AUTHOR, On.FILE, "hasModelFile", "getModelFile", tasks=VIEWER),
    # Writing takes the role author on the experiment or model: see `experiments/access.py`.
    **_rows(VIEWER, On.ROUTE, "callMlflow"),
    # Datasets
    **_rows(VIEWER, On.LIST, "listDatasets", "getDatasetGraph"),
    **_rows(VIEWER, On.DATASET, "getDataset", "getDatasetVersion", "listDatasetFiles"),
    **_rows(VIEWER, On.DATASET, "getDatasetPart", "getDatasetParts", "recordDatasetRead"),
    **_rows(VIEWER, On.DATASET, "listDatasetWorkflows", "listDatasetChanges", "getPartitionStrip"),
    **_rows(VIEWER, On.DATASET, "previewDatasetFile", "getDatasetFile", "listDatasetPartitions"),
    **_rows(AUTHOR, On.DATASET, "stageDatasetPartitions", "putDatasetPartitions", tasks=OPERATOR),
    **_rows(AUTHOR, On.DATASET, "dropDatasetPartitions", tasks=OPERATOR),
    **_rows(AUTHOR, On.DATASET, "addDatasetVersion", "restoreDatasetVersion", tasks=OPERATOR),
    **_rows(AUTHOR, On.DATASET, "putDatasetParts", tasks=OPERATOR),
    **_rows(AUTHOR, On.DATASET, "putDatasetPart", "findMissingDatasetParts", tasks=OPERATOR),
    **_rows(AUTHOR, On.DATASET, "deleteDataset"),
    **_rows(AUTHOR, On.RUN, "undoWrites"),
    # Secrets and connections
    **_rows(VIEWER, On.LIST, "listSecrets", "getSecret", "listConnections", "getConnection"),
    **_rows(AUTHOR, On.PATTERN, "putSecret", "deleteSecret", "putConnection", "deleteConnection"),
    **_rows(ADMIN, On.ALL, "getBackupKey", "recordBackupKey", "unlockSecrets"),
    **_rows(ADMIN, On.ALL, "allowSecret"),
    **_rows(VIEWER, On.LIST, "listVariables"),
    **_rows(AUTHOR, On.PATTERN, "getVariable", "putVariable", "deleteVariable"),
    # This also requires the credential of a running Airflow task.
    **_rows(OPERATOR, On.ANY, "answerAirflowTask"),
    # Airflow's REST API
    **_rows(GUEST, On.OPEN, "loginAsInAirflow"),
    **_rows(OPERATOR, On.DAG, "triggerDagRun"),
    **_rows(OPERATOR, On.ANY, "postAssetEvent", "postDatasetEvent"),
    **_rows(VIEWER, On.LIST, "listAssets"),
    **_rows(VIEWER, On.DAG, "listDagRuns", "getDagRun", "listTaskInstances", "getTaskInstance"),
    # Alerts
    **_rows(VIEWER, On.LIST, "listAlertRules", "listMutes", "listNotifications", "getNotification"),
    **_rows(OPERATOR, On.BODY, "muteAlerts"),
    **_rows(ADMIN, On.ALL, "addAlertRule", "removeAlertRule", "sendTest"),
    # Keys, sessions and locks
    **_rows(VIEWER, On.KEY, "getKey", "listKeys"),
    **_rows(AUTHOR, On.KEY, "putKey", "deleteKey", "changeKeys", tasks=OPERATOR),
    **_rows(AUTHOR, On.ANY, "openSession", "keepAlive", "closeSession", tasks=OPERATOR),
    **_rows(AUTHOR, On.KEY, "takeLock", "giveUpLock", "breakLock", tasks=OPERATOR),
    **_rows(AUTHOR, On.KEY, "listLocks", "getLock", "deleteKeys", tasks=OPERATOR),
    **_rows(AUTHOR, On.ANY, "listSessions", "listRegistrations", tasks=OPERATOR),
    # Workers, pools and the cluster
    **_rows(VIEWER, On.ANY, "listWorkers", "getCluster", "getHealth"),
    **_rows(VIEWER, On.LIST, "listLiveAttempts", "listPools", "getPool", "listReservations"),
    **_rows(ADMIN, On.ALL, "reserveGroups", "unreserveGroups"),
    **_rows(VIEWER, On.LIST, "listQuotas"),
    **_rows(ADMIN, On.ALL, "setQuota", "deleteQuota", "getIsolation", "setIsolation"),
    **_rows(VIEWER, On.ALL, "getMetrics", "getDemand"),
    **_rows(ADMIN, On.ALL, "drainWorker", "undrainWorker", "removeWorker", "setPool", "deletePool"),
    **_rows(ADMIN, On.ALL, "changeMember", "beginCheck", "getCheck", "getSnapshot"),
    **_rows(ADMIN, On.ALL, "getStorage", "setStorage", "unsetStorage", "saveSnapshotToBucket"),
    **_rows(ADMIN, On.ALL, "listHeld", "decideHeld"),
    **_rows(ADMIN, On.ALL, "getUpkeep", "beginBackup", "beginScrub", "checkFiles"),
    **_rows(ADMIN, On.ALL, "getExpiry", "setSnapshotAge", "renewAuthority", "getDiagnostics"),
    **_rows(ADMIN, On.ALL, "makeToken", "listTokens", "revokeToken"),
    # Notes and interpreters. Only tasks that run a note get any.
    **_rows(VIEWER, On.NOTE, "listNotes", "getNote", "getFolderChanges"),
    **_rows(VIEWER, On.NOTE, "fetchNoteFiles", "getNoteFile"),
    **_rows(AUTHOR, On.NOTE, "putNote", "deleteNote", "moveNote", "restoreNote", tasks=OPERATOR),
    **_rows(AUTHOR, On.NOTE, "createFolder", "changeNotes", "hasNoteFile", tasks=OPERATOR),
    **_rows(AUTHOR, On.ANY, "putNoteFile", "putNoteFiles", tasks=OPERATOR),
    **_rows(AUTHOR, On.ROUTE, "draftNoteSchedule", "scheduleNote"),
    **_rows(VIEWER, On.ANY, "getServerAddresses", "listKernels"),
    **_rows(VIEWER, On.ANY, "startWorkbench", tasks=AUTHOR),
    **_rows(AUTHOR, On.ANY, "startInterpreter", "listNoteSecrets", "reportWorkingCopy"),
    **_rows(VIEWER, On.OWN, "listInterpreters", "getInterpreter", tasks=AUTHOR),
    **_rows(VIEWER, On.OWN, "listWorkingCopies", "listNoteSessions", tasks=AUTHOR),
    **_rows(VIEWER, On.OWN, "getInterpreterActivity", tasks=AUTHOR),
    **_rows(AUTHOR, On.OWN, "stopInterpreter", "openNoteSession", "changeNoteSession"),
    **_rows(AUTHOR, On.OWN, "deleteNoteSession"),
}

#: Operations that a token can use although its `--only` doesn't list them.
ALWAYS_ALLOWED = frozenset({"getMe", "logout"})
