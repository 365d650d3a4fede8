// The parts of the video API that the page's typed modules read. /openapi.json describes the fields.
declare namespace API {
  interface ModelInput {
    name: string; type: string; description?: string; required?: boolean; default?: Scalar; min?: number; max?: number; choices?: string[]; affects_price?: boolean;
  }
  interface Forecast {
    queue_position?: number; expected_start_at?: number; expected_end_at?: number; expected_ready_at?: number; reason?: string; deadline_at_risk?: boolean;
  }
  interface Video extends Forecast { status: string; stage: string; deadline_at?: number }
  interface Estimate extends Forecast { run_seconds: number; gpus: number; cost: { amount: string; currency: string }; size?: string }
}

type Scalar = string | number | boolean;

/** The fields of a request for a video. */
type Fields = Record<string, Scalar | Blob>;
