// The parts of the HTTP API that the console reads. /openapi.json describes the fields.
declare namespace API {
  interface Summary {
    role: string; tenant?: string; now_ms: number; lifetime_ms: number; videos: boolean; levels?: string[];
    validating?: Record<string, number>;
    gangs: { placed: number; pending: number; finished: number; restarted: number; pending_gpus: number; oldest_ms?: number; reasons: Record<string, number> };
    shares: { capacity: number; running: number; free: number; goodput?: number; goodput_window_ms?: number; activity?: Activity; organizations?: TenantShare[]; tenants: TenantShare[]; tiers: TierShare[]; parking?: ParkingSummary };
    windows?: Window[];
    quarantines?: Quarantine[];
    conditions?: { where: string; problem: string; do?: string }[];
  }
  interface TenantShare {
    name: string; organization?: string; weight: number; guaranteed?: number; max_gpus?: number; running: number; waiting: number; wanted: number; entitled: number; gpu_ms: number;
    activity?: Activity;
  }
  interface TierShare {
    name: string; priority: number; running: number; waiting: number; oldest_ms?: number; starts?: number; median_wait_ms?: number;
    target_wait_ms?: number; met?: number; first_steps?: number; attempts?: number; warm_attempts?: number; median_first_step_ms?: number;
  }
  interface Window {
    name: string; from_ms: number; until_ms: number; node_names?: string[]; level?: string; domain?: string;
    tenants?: string[]; unknown_tenants?: string[]; obstacles?: WindowObstacle[]; more_obstacles?: number;
  }
  interface WindowObstacle { id: string; tenant: string; gpus: number; preemptible: boolean; unsaved_ms: number; end_ms?: number }
  interface Quarantine { uuid: string; since_ms: number; why: string; gang?: string; node?: string; index: number }

  interface GPUMap { nodes: MapNode[]; uses: GPUUse[] }
  interface MapNode {
    name: string; id?: string; domains?: string[]; state?: string; why?: string; reserved_for?: string[]; gpu_model?: string; gpus: number[]; load?: GPULoad[];
  }
  type GPULoad = [percent: number, memoryMiB: number, celsius: number, watts: number];
  interface Telemetry { gpus: number; utilization_percent?: number; memory_used_mib?: number; temperature_celsius?: number; power_watts?: number }
  interface Utilization { percent: number; measured_gpu_ms: number }
  interface Activity { measured_gpus: number; busy_gpus: number; idle_gpus: number }
  interface GPUUse { state: string; health?: string; gang?: string; tenant?: string; model?: string }
  interface Node {
    id: string; name: string; domains: string[]; state: string; why?: string; gpus: GPU[]; free: number; heard_ms: number; plugin?: string; telemetry?: Telemetry;
    room?: NodeResources; parking?: LaneParking[]; reserved_for?: string[];
  }
  interface NodeResources { capacity: Resources; left: Resources; warm?: Resources }
  interface Resources { cpu_mhz: number; memory_mib: number }
  interface LaneParking {
    lane: string; gpus: number[]; active_model: string; active_bytes: number; used_bytes: number; budget_bytes: number;
    switching?: boolean; parked?: { model: string; bytes: number; loading?: boolean }[];
  }
  interface ParkingSummary {
    lanes: number; used_bytes: number; budget_bytes: number;
    models?: { model: string; active_lanes: number; parked_lanes: number; loading_lanes: number; bytes: number }[];
  }
  interface GPU {
    index: number; uuid: string; model: string; healthy: boolean; reason?: string; faults_24h?: number; job?: string; gang?: string; lane?: string; telemetry?: Telemetry;
  }

  interface GangBase {
    id: string; state: string; tenant: string; tier: string; gpus: number; held?: boolean; position?: number; code?: string; reason?: string;
    attempt?: number; submitter?: string; user?: string; command?: string; args?: string[]; labels?: Record<string, string>;
    telemetry?: Telemetry; utilization?: Utilization; idle_ms?: number;
  }
  interface GangRow extends GangBase { model?: string; since_ms: number; last_attempt?: string; interrupted_ms?: number; step?: number; steps?: number }
  interface GangPage { gangs: GangRow[]; page: number; page_size: number; total: number }
  interface History { gangs: (Gang & { array_counts?: Record<string, number> })[]; next?: string; incomplete?: string }
  interface Gang extends GangBase {
    tmpl: string; accepted: number; per_node: number; target?: string; failures?: number; run_ms?: number; gpu_ms?: number; avoid_names?: string[];
    status_description?: string; stop_error?: string; checkpoint_error?: string; checkpoint_warning?: string; idle_warning?: string; preemption_warning?: string;
    waiting?: number; starts?: number; ends?: number; protected?: number;
    times?: { decided?: number; started?: number; ended?: number; paused_ms?: number };
    progress?: { stage?: string; step: number; steps: number; step_ms?: number };
    attempts?: Attempt[];
    saved?: Checkpoint[]; uploading_checkpoint?: Checkpoint; retained_until_ms?: number;
    final_checkpoint?: { bytes?: number; retained_until_ms?: number; shared?: boolean };
    lanes?: { member: number; node: string; node_name: string; gpus: number[]; allocation?: string; done?: boolean; ports?: Record<string, string>; telemetry?: Telemetry }[];
    ahead?: { id: string; tier: string; gpus: number }[];
    artifact?: Artifact;
    outputs?: { member: number; bytes: number; warning?: string }[]; output_warning?: string; partial_attempts?: number[];
    notices?: { code: string; message: string }[];
    spec?: Spec;
    source?: { commit: string; branch?: string; modified?: boolean };
    array?: { id: string; index: number; size: number };
    dependencies?: { gang: string; met: number; size: number }[]; unblocked_ms?: number;
  }
  interface Spec {
    template: string; infra_retries: number; model?: string; video?: string; gpu?: string; gpu_memory_mib?: number; nodes?: string[]; image_warning?: string;
    estimate_ns?: number; max_run_ns?: number; idle_timeout_ns?: number; lost_after_ns?: number;
    topology?: { require?: string; prefer?: string };
    pins?: { name: string; digest: string }[];
    checkpoint?: { resume_from?: string };
    after?: { gang: string; any_outcome?: boolean; input?: string }[];
    overrides?: {
      command?: string; args?: string[]; setup?: string; image?: string; work_dir?: string; processes?: string; secret_names?: string[];
      project?: Artifact[]; files?: Record<string, Artifact>;
    };
  }
  interface Artifact { key: string; bytes: number; type?: string }
  interface Checkpoint { n: number; step: number; steps: number; at: number; from_gang?: string; evidence?: string }
  interface OutputPart { attempt?: number; member: number; bytes: number }
  interface OutputListing { attempts?: number[]; parts?: OutputPart[]; warnings?: string[]; uploading_until_ms?: number }
  interface RankFailure { attempt: number; rank: number; traceback?: string[] }
  interface Video {
    id: string; stage: string; outcome: string | null; tenant: string; model_version: string; size: string; seconds: string; created_at: number;
    reason?: string; queue_position?: number; expected_start_at?: number; deadline_at?: number; deadline_at_risk?: boolean;
    links?: Record<string, string>; version?: string; ignored_fields?: string[];
    expected_ready_at?: number; frames_classified?: boolean; warnings?: { code: string; message: string }[];
    error: { code: string; message: string; cause?: string } | null; moderation?: { flagged: boolean; categories?: string[] }[];
  }
  interface Attempt {
    n: number; decided: number; started?: number; ended: number; why?: string; failure?: string; cause?: string; for?: string; lost_gpu_ms?: number;
    saved_step?: number; saved_of?: number; members?: { node_name?: string }[];
  }
  interface GangArray { id: string; state: string; size: number; max_parallel?: number; counts: Record<string, number>; gangs: Gang[] }
  interface LogLine { time_ms: number; attempt: number; rank: number; kind: string; text: string }
  interface LogPage { lines: LogLine[]; unfinished?: LogLine[]; cursor: string; more: boolean; complete: boolean }

  interface Model {
    name: string; current: string; versions: { digest: string; bytes: number; pushed_ms: number }[];
    rollout?: { version: string; percent: number; phase: string; waiting?: string; reason?: string; results?: RolloutResults };
  }
  interface RolloutResults { current: VersionResults; candidate: VersionResults; times?: WorkTime[] }
  interface VersionResults { requests: number; succeeded: number; failed: number; causes?: Record<string, number>; blocked: number; rendered_again: number }
  interface WorkTime { unit: string; current_gpu_seconds?: number; candidate_gpu_seconds?: number; ratio?: number }
  interface Pools { pools: Pool[]; hourly_cost: number; max_hourly_cost?: number }
  interface Pool {
    name: string; gpu: string; gpus_per_node: number; spot: boolean; min: number; max: number;
    ready: number; pending: number; draining: number; wanted: number; reason: string; hourly_cost: number;
  }
  interface UsageRow {
    period?: string; organization?: string; tenant?: string; submitter?: string; user?: string; tier?: string; model?: string;
    gpu_ms: number; cost: number; utilization?: Utilization;
    split?: { useful_ms: number; loading_ms: number; lost_ms: number; unknown_ms?: number };
  }
  interface UnusedTime { period?: string; idle_ms: number; unavailable_ms: number }
  interface Usage {
    from_ms: number; until_ms: number; rows: UsageRow[]; total: UsageRow; uncharged_gpu_ms: number;
    capacity?: { unused: UnusedTime[]; total_unused: UnusedTime; recorded_from_ms: number };
  }
  interface Amount { amount: string; currency: string }
  interface TenantVideoCharges { tenant?: string; videos: number; not_succeeded: number; cost: Amount }
  interface VideoCharges { tenants: TenantVideoCharges[]; total: TenantVideoCharges }
}

/** What an element may contain. Strings always become text, and false, null and undefined are skipped. */
type Child = Node | string | number | false | null | undefined | Child[];

/** A page is created on navigation, and updated on every refresh until the next one. */
interface Page {
  element: HTMLElement;
  update(summary: API.Summary, signal: AbortSignal): Promise<void> | void;
  close?(): void;
}
