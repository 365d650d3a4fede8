package rsh

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"golang.org/x/crypto/ssh"
)

const (
	portBytes   = 2
	secretBytes = 32
)

// Ticket lets a member join a Hub. It holds the Hub's TCP port and a random secret.
type Ticket []byte

func (t Ticket) check() error {
	if len(t) != portBytes+secretBytes {
		return fmt.Errorf("invalid ticket of %d bytes", len(t))
	}
	return nil
}

func (t Ticket) port() int { return int(binary.BigEndian.Uint16(t)) }

// key derives a member's key, by which the Hub also identifies the member.
func (t Ticket) key(member int) ssh.Signer {
	seed := hmac.New(sha256.New, t[portBytes:])
	fmt.Fprint(seed, "member ", member)
	signer, _ := ssh.NewSignerFromSigner(ed25519.NewKeyFromSeed(seed.Sum(nil))) // Ed25519 is always supported
	return signer
}
