package blob

import "os"

const (
	// minSyncBytes is how much must be written before a sync starts.
	minSyncBytes = 32 << 20
	// maxSyncBytes is how much may be written during a sync. A GPU node can cache a whole
	// checkpoint, and a single sync at the end would show no progress for minutes.
	maxSyncBytes = 256 << 20
)

// syncingWriter syncs a file in the background, so that the disk works while the file is written.
type syncingWriter struct {
	file *os.File
	// synced is called after each sync that succeeds.
	synced func()
	// pending counts the bytes that were written since the latest sync started.
	pending int
	// running receives the result of the latest sync. It is nil once the result has been consumed.
	running chan error
}

func (w *syncingWriter) Write(p []byte) (int, error) {
	hasEnded := len(w.running) > 0
	if hasEnded || w.pending >= maxSyncBytes {
		if err := w.wait(); err != nil {
			return 0, err
		}
	}
	if w.running == nil && w.pending >= minSyncBytes {
		w.start()
	}
	n, err := w.file.Write(p)
	w.pending += n
	return n, err
}

func (w *syncingWriter) start() {
	result := make(chan error, 1)
	w.running = result
	w.pending = 0
	go func() { result <- w.sync() }()
}

func (w *syncingWriter) sync() error {
	if err := w.file.Sync(); err != nil {
		return err
	}
	w.synced()
	return nil
}

func (w *syncingWriter) wait() error {
	if w.running == nil {
		return nil
	}
	err := <-w.running
	w.running = nil
	return err
}

// finish makes the file durable. Linux reports a failed write to only one sync, so the result of every sync is checked.
func (w *syncingWriter) finish() error {
	if err := w.wait(); err != nil {
		return err
	}
	return w.sync()
}
