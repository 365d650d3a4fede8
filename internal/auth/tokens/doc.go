// Package tokens authenticates HTTP and link requests by gangd token, and HTTP requests also by
// Nomad ACL token. It ends open streams when their token is revoked or expires.
package tokens
