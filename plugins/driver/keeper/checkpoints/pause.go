package checkpoints

import (
	"syscall"
	"time"
)

// Pause suspends scans until Resume, because the unchanging files of frozen ranks would look like a complete save.
// Once flushed is closed, it also releases the lock on checkpoint_dir, because the gang's next attempt waits for that
// lock.
func (u *Uploader) Pause(flushed <-chan struct{}) {
	d := u.dirs.Load()
	if d == nil {
		return
	}
	began := time.Now()
	resumed := make(chan struct{})
	u.resumed = resumed
	go func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		select {
		case <-flushed:
			d.flock(syscall.LOCK_UN)
			<-resumed
			d.flock(syscall.LOCK_SH)
		case <-resumed:
		}
		d.node.SkipFrozenPeriod(time.Since(began))
	}()
}

// Resume undoes Pause, if it was called.
func (u *Uploader) Resume() {
	if u.resumed != nil {
		close(u.resumed)
		u.resumed = nil
	}
}

// flock changes the lock on the shared directory. It ignores errors, as takeLock does for a file system without locks.
func (d *Dirs) flock(how int) {
	if d.lock != nil {
		_ = syscall.Flock(int(d.lock.Fd()), how)
	}
}
