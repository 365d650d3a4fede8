// Package view renders gangs, arrays and other API objects as the text that several commands print.
package view
