package client

import (
	"cmp"
	"os"
	"os/user"
	"strconv"
	"strings"
	"unicode"
)

// UserHeader names the person who sends a request, because teams share tokens. The agent records
// it with each submitted gang, and does not verify it.
const UserHeader = "Gangd-User"

// MaxUserLength limits the length of a user name, in characters. It fits a login name and a full host name.
const MaxUserLength = 300

// CleanUser returns a user as the agent records it: shortened to MaxUserLength, and with an
// underscore in place of each character that is not printable.
func CleanUser(name string) string {
	characters := []rune(name)
	characters = characters[:min(len(characters), MaxUserLength)]
	for i, r := range characters {
		if !unicode.IsPrint(r) {
			characters[i] = '_'
		}
	}
	return strings.TrimSpace(string(characters))
}

// User returns the user in whose name the client submits gangs.
func (c *Client) User() string { return c.user }

// defaultUser returns GANGD_USER, or else LOGIN@HOST. The host tells apart people who share
// a login name, such as root or ubuntu.
func defaultUser() string {
	if name := CleanUser(os.Getenv("GANGD_USER")); name != "" {
		return name
	}
	host, _ := os.Hostname() // without a host name, the login name still identifies the user
	return loginName() + "@" + host
}

// loginName returns the name of the process's user or, for root, of the user who ran sudo.
func loginName() string {
	name := os.Getenv("USER")
	if name == "" {
		name = accountName()
	}
	if name == "root" {
		return cmp.Or(os.Getenv("SUDO_USER"), name)
	}
	return name
}

// accountName returns the name of the process's account. In many containers the user ID has no account, and
// accountName then returns the ID.
func accountName() string {
	account, err := user.Current()
	if err != nil {
		return strconv.Itoa(os.Getuid())
	}
	return account.Username
}
