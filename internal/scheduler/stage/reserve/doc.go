// Package reserve holds GPUs for blocked gangs, and lends them to other gangs meanwhile.
//
// A reservation is open while other gangs may backfill on its GPUs, and closed once they may not. A loan (state.Loan)
// lets a run use reserved GPUs until the lender, the gang that reserved them, needs them.
package reserve
