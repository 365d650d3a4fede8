package runfile

// A terminal is a session of `gangd exec`. The gang's own command only holds the GPUs for it, by reading a
// named pipe that the session keeps open. However the session ends, the pipe closes and the gang ends, so a
// laptop that goes offline leaves no GPUs behind.

// TerminalTimeLimit is the default max_run of a gang with a terminal.
const TerminalTimeLimit = "4h"

// makePipe creates the named pipe. holdScript and sessionScript both include it, because either may start first.
const makePipe = `pipe=/tmp/gangd-terminal-$GANGD_GANG_ID-$GANGD_ATTEMPT; mkfifo "$pipe" 2>/dev/null`

// holdScript holds the GPUs while the terminal is connected. It reads two lines from the pipe: a greeting, and the
// session's exit code. Until the greeting arrives, a timer keeps the pipe open for at most a minute. The final sleep
// lets the session deliver its remaining output.
const holdScript = `[ "$NODE_RANK" = 0 ] || exec sleep 999999999
` + makePipe + `
sleep 60 >"$pipe" &
exec <"$pipe"
read greeting && kill $!
wait 2>/dev/null
rm "$pipe"
read status || { echo "the terminal is disconnected" >&2; exit 129; }
sleep 1
exit "$status"`

// sessionScript runs the user's command, and writes its exit code to the pipe. The script survives Ctrl-C, which is
// meant for the command. The command's background processes do not inherit the pipe.
const sessionScript = makePipe + `
exec 9>"$pipe"
echo connected >&9
trap : INT QUIT
"$@" 9>&-
status=$?
echo "$status" >&9
exit "$status"`

// holdCommand returns the command of a gang with a terminal.
func holdCommand() []string {
	return []string{"/bin/sh", "-c", holdScript}
}

// SessionCommand returns the command that runs argv in a gang's terminal, and ends the gang when argv exits.
func SessionCommand(argv []string) []string {
	return append([]string{"/bin/sh", "-c", sessionScript, "gangd"}, argv...)
}
