// Package mailbox connects those who ask, and those who follow something, with the one loop that
// can tell.
package mailbox
