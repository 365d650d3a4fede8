// Package admit decides which pending gangs get a turn: those that are not held, over a quota or backing off.
package admit
