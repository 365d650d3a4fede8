package gang

import "errors"

// ErrNotFound is wrapped if no gang has the requested ID.
var ErrNotFound = errors.New("no such gang")

// ErrTerminal is wrapped if a gang has ended, and can no longer be changed.
var ErrTerminal = errors.New("gang has finished")

// ErrNotWaiting is wrapped if an operation that needs a pending gang is applied to another gang.
var ErrNotWaiting = errors.New("gang is not pending")

// ErrNotLeading is wrapped if this agent cannot serve a request because it is not the leader.
var ErrNotLeading = errors.New("this agent is not the leader")

// ErrOutcomeUnknown is wrapped if this agent lost the leadership during a request. The request may have taken effect,
// so it is not safe to repeat.
var ErrOutcomeUnknown = errors.New("the request may have taken effect; check before retrying")

// ErrOverloaded is wrapped if a request would exceed a limit on queued work or stored objects.
var ErrOverloaded = errors.New("overloaded, retry later")

// ErrNotNow is wrapped if a temporary condition prevented a request from being processed. The caller should retry shortly.
var ErrNotNow = errors.New("temporarily unavailable")

// ErrStoreUnavailable is wrapped if the blob store is known to be unresponsive or down.
var ErrStoreUnavailable = errors.New("the blob store is unavailable")

// ErrNotDownloadable is wrapped if a checkpoint or one of its files cannot be downloaded, and a retry cannot help.
var ErrNotDownloadable = errors.New("cannot download the checkpoint")
