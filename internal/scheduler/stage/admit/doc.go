// Package admit decides which pending gangs a pass considers: those that are not held, over a quota or backing off.
package admit
