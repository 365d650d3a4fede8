// Package remote implements the commands that connect to a running gang: exec and forward.
package remote
