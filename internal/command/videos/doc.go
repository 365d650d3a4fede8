// Package videos implements "gangd video", which renders prompts through the video API and saves the results.
//
// Each prompt becomes a job. A batch moves its jobs through three concurrent stages: it submits them as fast as the
// pacer allows, follows the event streams of the oldest ones, and downloads those that are completed.
//
// A job's idempotency key depends only on its request, its file name, and the journal that is kept with the output.
// A later run therefore finds the same videos, wherever an earlier one stopped.
package videos
