package api

// Routes returns every route of the router, and those of keys, as "METHOD /pattern".
func (s *Server) Routes() (all []string) {
	for _, m := range s.surfaces {
		for _, rt := range m.Routes {
			all = append(all, rt.Method+" "+m.Prefix+rt.Pattern)
		}
	}
	return all
}
