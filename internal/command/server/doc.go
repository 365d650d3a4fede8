// Package server implements the commands that run or diagnose gangd itself: agent, dev and doctor.
package server
