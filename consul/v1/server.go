package v1

import (
	"context"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// Frontend returns the API of a server for api.New.
func Frontend(svc *service.Service, cfg Config) api.Frontend {
	ops := catalog.NewServer(svc)
	ops.Probe = cfg.Probe
	f := newFrontend(serverNode{svc}, svc.Registry.Reader, ops.Agent, cfg)
	f.addAgent()
	add := func(method, pattern string, p permission.Permission, serve func(serverCall) error) *api.Route {
		return f.add(method, pattern, p, func(c *call) error { return serve(serverCall{c, svc, ops}) })
	}
	f.addForAgent("/agent/self", func(c *call) error { return serverCall{c, svc, ops}.agentSelf() })
	addStore(add)
	addCatalog(add)
	addSessions(add)
	return f.describe()
}

// serverNode implements node.
type serverNode struct{ *service.Service }

func (n serverNode) AwaitOwnNode(ctx context.Context) { n.Registry.AwaitOwnNode(ctx) }

// serverCall is a request to an endpoint that only servers have.
type serverCall struct {
	*call
	svc *service.Service
	ops *catalog.Server
}

// addRoute is frontend.add for such an endpoint.
type addRoute func(method, pattern string, p permission.Permission, serve func(serverCall) error) *api.Route

// addStore adds the endpoints for keys, the cluster and tokens.
func addStore(add addRoute) {
	add(http.MethodGet, "/kv/{key}", permission.OnEach(acl.List, acl.Keys), withKey(serverCall.kvGet))
	add(http.MethodPut, "/kv/{key}", permission.OnEach(acl.Write, acl.Keys), withKey(serverCall.kvPut))
	add(http.MethodDelete, "/kv/{key}", permission.OnEach(acl.Write, acl.Keys), withKey(serverCall.kvDelete))
	add(http.MethodPut, "/txn", permission.OnEach(acl.Read, acl.Keys, acl.Services, acl.Nodes), serverCall.txn)
	add(http.MethodGet, "/status/leader", permission.Open, serverCall.statusLeader)
	add(http.MethodGet, "/status/peers", permission.Open, serverCall.statusPeers)
	readCluster := permission.On(acl.Cluster, acl.Read)
	writeCluster := permission.On(acl.Cluster, acl.Write)
	add(http.MethodGet, "/operator/raft/configuration", readCluster, serverCall.raftConfiguration)
	add(http.MethodDelete, "/operator/raft/peer", writeCluster, serverCall.raftRemove)
	add(http.MethodPost, "/operator/raft/transfer-leader", writeCluster, serverCall.raftTransfer)
	add(http.MethodGet, "/operator/autopilot/health", readCluster, serverCall.autopilotHealth)
	snapshot := add(http.MethodGet, "/snapshot", permission.On(acl.Data, acl.Read), serverCall.snapshotGet)
	snapshot.Downloads = true
	snapshot.Backup = true
	add(http.MethodPut, "/snapshot", permission.On(acl.Data, acl.Write), serverCall.snapshotPut)
	add(http.MethodGet, "/acl/token/self", permission.Open, serverCall.aclSelf)
	add(http.MethodPut, "/acl/bootstrap", permission.Open, serverCall.aclBootstrap)
}

// addCatalog adds the endpoints for nodes, services and checks.
func addCatalog(add addRoute) {
	nodes := permission.OnEach(acl.Read, acl.Nodes)
	services, named := permission.OnEach(acl.Read, acl.Services), permission.OnNamed(acl.Services, acl.Read)
	add(http.MethodGet, "/agent/members", nodes, serverCall.agentMembers)
	add(http.MethodGet, "/catalog/datacenters", permission.Open, serverCall.catalogDatacenters)
	add(http.MethodGet, "/catalog/nodes", nodes, serverCall.catalogNodes)
	add(http.MethodGet, "/catalog/node/{node}", nodes, serverCall.catalogNode)
	add(http.MethodGet, "/catalog/node-services/{node}", nodes, serverCall.catalogNodeServices)
	add(http.MethodGet, "/catalog/services", services, serverCall.catalogServices)
	add(http.MethodGet, "/catalog/service/{name}", named, serverCall.catalogService)
	add(http.MethodGet, "/health/node/{node}", nodes, serverCall.healthNode)
	add(http.MethodGet, "/health/state/{state}", nodes, serverCall.healthState)
	add(http.MethodGet, "/health/checks/{name}", named, serverCall.healthChecks)
	add(http.MethodGet, "/health/service/{name}", named, serverCall.healthService)
	writeCatalog := permission.OnEach(acl.Write, acl.Services, acl.Nodes)
	add(http.MethodPut, "/catalog/register", writeCatalog, serverCall.catalogRegister)
	add(http.MethodPut, "/catalog/deregister", writeCatalog, serverCall.catalogDeregister)
}

// addSessions adds the endpoints for sessions and user events.
func addSessions(add addRoute) {
	read, write := permission.OnSessions(acl.Read), permission.OnSessions(acl.Write)
	add(http.MethodPut, "/session/create", write, serverCall.sessionCreate)
	add(http.MethodPut, "/session/destroy/{session}", write, serverCall.sessionDestroy)
	add(http.MethodPut, "/session/renew/{session}", write, serverCall.sessionRenew)
	add(http.MethodGet, "/session/info/{session}", read, serverCall.sessionInfo)
	add(http.MethodGet, "/session/node/{node}", read, serverCall.sessionList)
	add(http.MethodGet, "/session/list", read, serverCall.sessionList)
	add(http.MethodPut, "/event/fire/{event}", permission.OnEach(acl.Write, acl.Events), serverCall.eventFire)
	add(http.MethodGet, "/event/list", permission.OnEach(acl.Read, acl.Events), serverCall.eventList)
}
