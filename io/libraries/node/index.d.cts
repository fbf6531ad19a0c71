/** What to start. The default is one broker without topics. */
export interface Options {
  /**
   * The context of a test of `node:test` or Vitest. The cluster then ends with that test, after the hooks that the
   * test adds later, and the test shows the warnings and the report if it fails. Without it, call `close`.
   */
  test?: object;
  /** The number of brokers. Their ids begin with 1. */
  nodes?: number;
  /** Settings of the brokers, with Kafka's names. */
  settings?: Record<string, string | number | boolean>;
  /** The topics to create, each as `NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]`. */
  topics?: readonly string[];
  /** Whether to start a schema registry too. */
  registry?: boolean;
}

/** One or more running brokers. They end with the test process at the latest, and never keep it alive. */
export interface Cluster {
  /** The `HOST:PORT` of each node, in the order of their ids. */
  readonly brokers: string[];
  /** The same addresses, separated by commas. */
  readonly bootstrapServers: string;
  /** The address of the schema registry; empty without the option `registry`. */
  readonly registryUrl: string;
  /** Stops a broker in an orderly way. */
  stopNode(id: number): Promise<void>;
  /** Ends a broker at once, like a crash. */
  killNode(id: number): Promise<void>;
  /**
   * Starts a broker again with its port and its data, after stopping it if it runs. It waits until the broker is ready,
   * unless no majority of the nodes runs.
   */
  restartNode(id: number): Promise<void>;
  /**
   * Makes requests fail. The description has the arguments of `odradek fault add`, such as
   * `error --api Produce --error NOT_ENOUGH_REPLICAS --times 3`.
   */
  addFault(description: string): Promise<Fault>;
  /** What the brokers have logged, or an empty string. */
  warnings(): Promise<string>;
  /** The trouble that clients have had since the start or the last `reset`, or an empty string. */
  report(): Promise<string>;
  /** Applies retention and compaction to a topic now, as if the time `after` had passed, such as `8d`. */
  clean(topic: string, after?: string): Promise<void>;
  /** Returns the brokers and the registry to their state after the start, at the same addresses. */
  reset(): Promise<void>;
  /**
   * Ends the brokers and removes their data. Without the option `test` nothing tells whether a test has failed, so this
   * prints any warnings to standard error. It fails if a broker had ended by itself. Further calls do nothing.
   */
  close(): Promise<void>;
}

/** A fault that `addFault` has added. */
export interface Fault {
  /** The number of requests that the fault has affected, also after `remove`. */
  hits(): Promise<number>;
  /** Ends the fault. */
  remove(): Promise<void>;
}

/**
 * Starts a real broker, or a cluster, with the current environment and directory. It runs the program in the variable
 * ODRADEK_EXECUTABLE, or else the command in the project's file `.odradek-command`, or else `odradek`.
 */
export function startOdradek(options?: Options): Promise<Cluster>;
