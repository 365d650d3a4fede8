// Package gangflags declares the options that several gang commands share: filters, labels and updates.
package gangflags
