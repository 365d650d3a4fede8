// Package tokens stands before an agent's doors: it knows the tokens that there are now,
// lets in who has the secret of one, and sends away who was let in once that token
// is revoked or has expired.
package tokens
