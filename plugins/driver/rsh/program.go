package rsh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/crypto/ssh"
)

// Argument, as the driver's first argument, selects Main.
const Argument = "rsh"

// Main runs `DIRECTORY HOST COMMAND...` like rsh: the words are joined, and a shell on HOST runs them. DIRECTORY is
// the directory that was passed to Install. It returns the exit code.
func Main(args []string) int {
	if len(args) < 3 {
		return reportError(os.Stderr, errors.New("usage: $GANGD_RSH HOST COMMAND [ARGUMENT...]"))
	}
	// The socket's absolute path may be too long.
	if err := os.Chdir(args[0]); err != nil {
		return reportError(os.Stderr, err)
	}
	code, err := call(socketName, args[1], strings.Join(args[2:], " "), Stdio{os.Stdin, os.Stdout, os.Stderr})
	if err != nil {
		return reportError(os.Stderr, err)
	}
	return code
}

func call(socket, host, command string, stdio Stdio) (int, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return 0, fmt.Errorf("connect to the lane's keeper: %w", err)
	}
	defer conn.Close()
	client, err := connect(conn, &ssh.ClientConfig{User: host, HostKeyCallback: ssh.InsecureIgnoreHostKey()}) // the socket is the lane's own
	if err != nil {
		return 0, fmt.Errorf("connect to the lane's keeper: %w", err)
	}
	return runOn(context.Background(), client, command, stdio)
}
