package project

import (
	"os"
	"strconv"
	"testing"
)

// sudo has replaced HOME, but the password database still has the home directory.
func TestContainsHome_UnderSudo(t *testing.T) {
	underSudo := map[string]string{"SUDO_UID": strconv.Itoa(os.Getuid())}
	if !ContainsHome("/", func(name string) string { return underSudo[name] }) {
		t.Error("the home of sudo's caller is not below /")
	}
}
