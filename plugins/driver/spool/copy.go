package spool

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// copyFile copies a regular file with its owner and permissions. A failure leaves no file.
func copyFile(from *os.Root, name string, to *os.Root, newName string) error {
	listed, err := from.Lstat(name)
	if err != nil {
		return err
	}
	_, source, err := taskdir.OpenFile(from, "", name)
	if err != nil {
		return err
	}
	defer source.Close()
	if opened, err := source.Stat(); err != nil || !os.SameFile(listed, opened) {
		return fmt.Errorf("%s is a link, or was replaced", name)
	}
	target, err := to.OpenFile(newName, os.O_CREATE|os.O_EXCL|os.O_WRONLY, listed.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err := errors.Join(err, target.Chown(ownerUID(listed), -1), target.Close()); err != nil {
		return errors.Join(err, to.Remove(newName))
	}
	return nil
}
