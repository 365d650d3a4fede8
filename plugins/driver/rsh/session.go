package rsh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/crypto/ssh"
)

const (
	handshakeTimeout = 30 * time.Second
	// exitFailure is the exit code if the command could not be run, as with ssh.
	exitFailure = 255
	// extraSessions is how many commands may run at a time, beyond one for each member.
	extraSessions = 64
)

// Stdio holds the streams of a command.
type Stdio struct {
	In       io.Reader
	Out, Err io.Writer
}

// Runner runs a shell command in the local lane, and returns its exit code. ctx ends if the caller hangs up.
type Runner func(ctx context.Context, command string, stdio Stdio) (int, error)

// server is an SSH server that serves only "exec" requests.
type server struct {
	config *ssh.ServerConfig
	// runner returns the Runner for an SSH user name.
	runner   func(user string) Runner
	sessions chan struct{}
}

// handshake performs the server's handshake, and returns a function that serves the connection until it ends.
func (s server) handshake(conn net.Conn) (serve func(), err error) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	peer, channels, requests, err := ssh.NewServerConn(conn, s.config)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Time{})
	return func() {
		go ssh.DiscardRequests(requests)
		for channel := range channels {
			s.open(channel, s.runner(peer.User()))
		}
	}, nil
}

func (s server) open(request ssh.NewChannel, run Runner) {
	if request.ChannelType() != "session" {
		_ = request.Reject(ssh.UnknownChannelType, "only sessions are supported")
		return
	}
	select {
	case s.sessions <- struct{}{}:
	default:
		_ = request.Reject(ssh.ResourceShortage, fmt.Sprintf("%d commands are running, which is the limit", cap(s.sessions)))
		return
	}
	go func() {
		defer func() { <-s.sessions }()
		if channel, requests, err := request.Accept(); err == nil {
			serveSession(channel, requests, run)
		}
	}()
}

// serveSession runs one command, as in RFC 4254, section 6.5.
func serveSession(channel ssh.Channel, requests <-chan *ssh.Request, run Runner) {
	defer channel.Close()
	var exec struct{ Command string }
	for accepted := false; !accepted; {
		request, open := <-requests
		if !open {
			return
		}
		accepted = request.Type == "exec" && ssh.Unmarshal(request.Payload, &exec) == nil
		_ = request.Reply(accepted, nil)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		ssh.DiscardRequests(requests) // until the channel is closed
		cancel()
	}()
	code, err := run(ctx, exec.Command, Stdio{channel, channel, channel.Stderr()})
	if err != nil {
		code = reportError(channel.Stderr(), err)
	}
	_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{uint32(code)}))
}

func reportError(stderr io.Writer, err error) int {
	fmt.Fprintln(stderr, "gangd rsh:", err)
	return exitFailure
}

// connect performs the client's handshake.
func connect(conn net.Conn, config *ssh.ClientConfig) (*ssh.Client, error) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	peer, channels, requests, err := ssh.NewClientConn(conn, "gangd", config)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Time{})
	return ssh.NewClient(peer, channels, requests), nil
}

// runOn runs a command on the other side of a connection.
func runOn(ctx context.Context, client *ssh.Client, command string, stdio Stdio) (int, error) {
	session, err := client.NewSession()
	if err != nil {
		return 0, fmt.Errorf("start the command: %w", err)
	}
	defer session.Close()
	defer context.AfterFunc(ctx, func() { session.Close() })()
	session.Stdout = stdio.Out
	session.Stderr = stdio.Err
	stdin, err := session.StdinPipe()
	if err == nil {
		err = session.Start(command)
	}
	if err != nil {
		return 0, fmt.Errorf("start the command: %w", err)
	}
	go func() {
		_, _ = io.Copy(stdin, stdio.In) // the command need not read its input
		stdin.Close()
	}()
	err = session.Wait()
	if exit, exited := errors.AsType[*ssh.ExitError](err); exited {
		return exit.ExitStatus(), nil
	} else if err != nil {
		return 0, fmt.Errorf("lost the connection: %w", err)
	}
	return 0, nil
}
