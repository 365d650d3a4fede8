package api

import _ "embed" // for overview

// overview is the document's description, in Markdown.
//
//go:embed overview.md
var overview string

// routeDetails holds text that extends the summaries of routes, keyed by operation ID.
var routeDetails = map[string]string{
	"submitGangs": "The body is a gang file in HCL, or one or more gangs in JSON. The response is sent once the submission is durable.",
	"listGangs":   "All filters must match. Listed gangs omit `spec` and `attempts`.",
	"getGang":     "A finished gang is available until it is deleted or expires.",
	"deleteGangs": "The record, logs, output and checkpoints go at once. A checkpoint that another gang may resume from, and uploads that " +
		"another gang uses or that are still valid, go when that ends. An ID may also name files whose record has expired.",
	"getStorageUsage": "It counts logs, output, checkpoints and uploads, but no videos. A tenant token sees only its own tenant.",
	"cancelGangs":     "The request is not atomic, so even after a 429 some of the gangs may be cancelled.",
	"cancelGang":      "A gang that has succeeded or failed gets 409.",
	"holdGang":        "Repeating the request has no effect. A gang that is not pending gets 409 `not_waiting`.",
	"releaseGang":     "Repeating the request has no effect. A tenant that releases an operator's hold gets 403.",
	"followGang":      "Reconnect if the stream ends without `done`.",
	"getLogs": "Repeat the request with the returned `cursor` while `more` is true. To follow a gang, poll once a second until `complete` is true. " +
		"A cursor stays valid across a failover.",
	"execCommand": "Messages are JSON, with data in base64. The client sends `{\"stdin\": DATA}`, `{\"close_stdin\": true}` and " +
		"`{\"size\": {\"rows\": 24, \"columns\": 80}}`, each up to 64 KiB. The agent sends `{\"stdout\": DATA}`, `{\"stderr\": DATA}`, and `{}` as a heartbeat. " +
		"Its last message is `{\"exit_code\": 0}` or `{\"error\": TEXT}`, after which the client closes the connection. " +
		"While authentication is disabled, a request with an `Origin` header gets 403.",
	"forwardPort": "Permissions and messages are those of exec, and `stdin` and `stdout` carry the tunnel. The lane first sends a status line, which is " +
		"empty if the port can be reached now, and otherwise says why not. A [yamux](https://github.com/hashicorp/yamux/blob/master/spec.md) session follows, " +
		"in which the client opens a stream for each TCP connection. The lane begins each stream with another status line. " +
		"The tunnel ends with the attempt or a change of leader.",
	"createUpload": "The returned ID is valid only in submissions of the same tenant.",
	"getTrace":     "An incomplete trace ends with a broken connection.",
	"listPools":    "The status is 503 until a new leader has a plan.",
	"planWindow":   "A window covers `nodes`, or `level` and `domain`, or else the whole cluster. With `tenants`, it reserves the nodes for them.",
	"getReadiness": "A follower is ready only if it could take over at once.",

	"pauseGang": "The response is sent once the request is durable. The gang has `pending_stop` until it has stopped or the request has timed out, " +
		"and then `stop_error` if there was no last save. A release withdraws the request. A video's gang gets 422, and so does a running gang without a `checkpoint` block, unless `force` is set.",
	"saveAndCancelGang": "It proceeds like a pause, but a release does not withdraw it. A gang that keeps no checkpoints gets 422.",

	"listCheckpointFiles": "After a success, it is the final checkpoint. " +
		"The code is `no_artifact` if there is no checkpoint, or if it belongs to a video, " +
		"was saved through the runner protocol, or is in a `checkpoint_dir`.",
	"getCheckpointFile": "Verify the content against the listed `sha256`. After two newer checkpoints, a file that has changed gets `no_artifact`. " +
		"Then list the files again, and keep only those whose digests are in the new list.",

	"getRegistryModel": "In this and the other registry routes, escape `/` in a name as `%2F`.",
	"publishVersion":   "Upload the pieces first. The Go client's `PushModel` performs a whole push.",

	"listVideos":    "With `status`, a page can be short although `has_more` is true.",
	"cancelVideo":   "A video that has ended in another way gets 409.",
	"remixVideo":    "The new video has the seed, size, images, inputs and metadata of the original, which must be completed.",
	"estimateVideo": "The body is that of a new video. The response also has the expected wait.",
	"deleteVideo": "Deletion also removes the prompts, inputs, metadata, images, checkpoints and logs, and continues in the background. " +
		"For an archived video it finishes before the response, so repeat the request after an error.",
	"followVideo": "Each event has the whole video. Reconnect with `Last-Event-ID` until `done`. A `status` event is also sent, with the previous ID, " +
		"when the queue position, reason or deadline risk changes, or the expected start moves by more than 2 s and 5% of the wait.",
	"listDeliveries": "Deliveries to a request's `webhook_url` are removed when they succeed.",
	"resendDelivery": "A delivery can be resent for a day after its retries end.",
}
