package blob

import "os"

const (
	// minSyncBytes is how much must be written before a sync starts.
	minSyncBytes = 32 << 20
	// maxSyncBytes is how much may be written while a sync is running. A GPU node can cache a whole checkpoint, so
	// without this limit one sync at the end would show no progress for minutes.
	maxSyncBytes = 256 << 20
)

// syncingWriter syncs a file in the background, so that the disk works while the file is written.
type syncingWriter struct {
	file *os.File
	// onSynced is called after each sync that succeeds.
	onSynced func()
	// unsyncedBytes counts the bytes that were written since the latest sync started.
	unsyncedBytes int
	// syncResult receives the result of the latest sync. It is nil once the result has been consumed.
	syncResult chan error
}

func (w *syncingWriter) Write(p []byte) (int, error) {
	hasEnded := len(w.syncResult) > 0
	if hasEnded || w.unsyncedBytes >= maxSyncBytes {
		if err := w.wait(); err != nil {
			return 0, err
		}
	}
	if w.syncResult == nil && w.unsyncedBytes >= minSyncBytes {
		w.start()
	}
	n, err := w.file.Write(p)
	w.unsyncedBytes += n
	return n, err
}

func (w *syncingWriter) start() {
	result := make(chan error, 1)
	w.syncResult = result
	w.unsyncedBytes = 0
	go func() { result <- w.sync() }()
}

func (w *syncingWriter) sync() error {
	if err := w.file.Sync(); err != nil {
		return err
	}
	w.onSynced()
	return nil
}

func (w *syncingWriter) wait() error {
	if w.syncResult == nil {
		return nil
	}
	err := <-w.syncResult
	w.syncResult = nil
	return err
}

// finish makes the file durable. Linux reports a failed write to only one sync, so the result of every sync is checked.
func (w *syncingWriter) finish() error {
	if err := w.wait(); err != nil {
		return err
	}
	return w.sync()
}
