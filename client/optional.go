package client

// optional returns nil for the zero value, so that a request omits the field.
func optional[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

// valueOf returns the zero value for a field that a response has omitted.
func valueOf[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
