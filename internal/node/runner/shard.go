package runner

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
)

// WriteShard durably writes this rank's state after the given step, and returns the message that reports it. The file
// is in the order's checkpoint directory, and its name is unique to the gang, attempt, step and rank.
func (o Order) WriteShard(step int, state []byte) (Checkpoint, error) {
	path := o.shardPath(step)
	if err := writeDurably(path, state); err != nil {
		return Checkpoint{}, fmt.Errorf("write the checkpoint shard of step %d: %w", step, err)
	}
	sum := sha256.Sum256(state)
	return Checkpoint{Attempt: o.Attempt, I: step, Path: path, SHA256: hex.EncodeToString(sum[:]), Bytes: int64(len(state))}, nil
}

func (o Order) shardPath(step int) string {
	name := fmt.Sprintf("%s-attempt-%d-step-%04d-rank-%04d.shard", url.PathEscape(o.Gang), o.Number, step, o.Rank)
	return filepath.Join(o.CheckpointDir, name)
}

// writeDurably writes a file atomically. A crash leaves at most a .partial file behind.
func writeDurably(path string, data []byte) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	partial := path + ".partial"
	err := writeSynced(partial, data)
	if err == nil {
		err = os.Rename(partial, path)
	}
	if err != nil {
		os.Remove(partial)
		return err
	}
	return syncDir(dir)
}

func writeSynced(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// Read returns the shard's content, after verifying its size and checksum.
func (s Shard) Read() ([]byte, error) {
	data, err := s.read()
	if err != nil {
		return nil, fmt.Errorf("read rank %d's checkpoint shard %s: %w", s.Rank, s.Path, err)
	}
	return data, nil
}

func (s Shard) read() ([]byte, error) {
	info, err := os.Stat(s.Path) // check first, because opening a pipe would block
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() != s.Bytes {
		return nil, fmt.Errorf("shard has %d bytes, want a file of %d", info.Size(), s.Bytes)
	}
	file, err := os.Open(s.Path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data := make([]byte, s.Bytes)
	if _, err := io.ReadFull(file, data); err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(data); hex.EncodeToString(sum[:]) != s.SHA256 {
		return nil, fmt.Errorf("its sha256 is %x, want %s", sum, s.SHA256)
	}
	return data, nil
}
