// Package preempt finds the victims that let a gang start with the least loss, and plans their stops.
package preempt
