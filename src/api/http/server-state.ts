/**
 * The rarely changing member state that /health and /version report. The main thread sends it to the HTTP thread on
 * every change.
 */
export interface ServerState {
  readonly hasLeader: boolean;
  readonly isLearner: boolean;
  /** See `ClusterView.isServingLearner`. */
  readonly isServingLearner: boolean;
  readonly isAuthOn: boolean;
  /** Active alarms as etcdserverpb.AlarmType numbers, in the order of the alarm list. */
  readonly alarms: readonly number[];
  /** See `MemberCore.isDiverged`. */
  readonly isDiverged: boolean;
  /** Why the member is withdrawn; undefined if it is in service. */
  readonly withdrawal: string | undefined;
  /** Why the WAL or the backend makes no progress; undefined if both do. */
  readonly storageStall: string | undefined;
  /** The cluster version, such as "3.7.0", or undefined until it is decided. */
  readonly clusterVersion: string | undefined;
  readonly storageVersion: string | undefined;
}

/** The state before the first update from the main thread. */
export const unknownState: ServerState = {
  hasLeader: false,
  isLearner: false,
  isServingLearner: false,
  isAuthOn: false,
  alarms: [],
  isDiverged: false,
  withdrawal: undefined,
  storageStall: undefined,
  clusterVersion: undefined,
  storageVersion: undefined,
};
