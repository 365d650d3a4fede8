package checkpoints

import (
	"syscall"
	"time"
)

// Pause suspends scans until Resume, because the files of frozen ranks would look settled. Once
// flushed is closed, it also releases the lock on checkpoint_dir, for which a successor waits.
func (u *Uploader) Pause(flushed <-chan struct{}) {
	c := u.dirs.Load()
	if c == nil {
		return
	}
	began := time.Now()
	resumed := make(chan struct{})
	u.resumed = resumed
	go func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		select {
		case <-flushed:
			c.flock(syscall.LOCK_UN)
			<-resumed
			c.flock(syscall.LOCK_SH)
		case <-resumed:
		}
		c.node.Skip(time.Since(began))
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
func (c *Dirs) flock(how int) {
	if c.lock != nil {
		_ = syscall.Flock(int(c.lock.Fd()), how)
	}
}
