// Package seq combines iterators without collecting their items.
package seq

import "iter"

// Where returns the items that keep accepts.
func Where[T any](all iter.Seq[T], keep func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for item := range all {
			if keep(item) && !yield(item) {
				return
			}
		}
	}
}

// Concat returns the items of several lists.
func Concat[T any](lists ...iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, list := range lists {
			for item := range list {
				if !yield(item) {
					return
				}
			}
		}
	}
}
