# The native API. Nodes serve this document as JSON at /openapi.json. It is written by hand, and
# test/interop/openapi checks it against the routes and against real requests and responses.
#
# OpenAPI cannot say that parameters depend on each other. The descriptions say it in these forms,
# which calls_test.go there reads. The node must accept every other combination.
#   `a` needs `b` or `c`        `a` excludes `b` and `c`    exactly one of `a` and `b`
#   `a` with `b` needs `c`      `a` and `b` need `c`        at least one of `a` and `b`
#
# A generated client must also work with later versions, so schemas_test.go there checks these rules:
# - Only an object that no response contains has `additionalProperties: false`. The tests add it to all others.
# - A string that only responses contain has no `enum`. Its description ends with "Known values: `a`, `b`."
# - The response of a common operation has no `oneOf` or `anyOf`, which typed languages can read only with a cast.
openapi: 3.0.3
info:
  title: Konsul
  version: "1"
  license: {name: MPL-2.0}
  description: |
    The native API of Konsul, a clustered key-value store and service registry. Any node takes any request.

    - Unknown fields, repeated fields, `null` and unknown query parameters are refused with `bad_request`.
    - A `POST` with the parameter `method=PUT` or `method=DELETE` stands for that method, and no proxy repeats it.
    - Later versions may add fields to responses, codes to errors, and values to a string with "known values".
      The schemas of responses allow that, and a client must accept it.
    - Indexes need 64 bits. They can exceed 2^32 at once, because a restore continues at the time in microseconds.
    - Keys and values are bytes. In JSON, bytes that are not UTF-8 are in base64, and a field beside them says so.
    - Gets, lists, bulk requests and transactions also support `application/protobuf`, with the messages of
      `client/wire/kvproto/kv.proto` in Konsul's source. That type is not listed, because generated code expects JSON.
    - To follow changes, repeat a blocking read: send the header `X-Konsul-Index` of each response as the next `index`.
      An empty list and a 404 also have this header. Set the client's timeout to 10 s more than `wait`.
    - Some parameters need or exclude others, as their descriptions say. A flag that is false counts as absent.
    - A write is applied after a status of 2xx. It is not applied after 4xx or 503. After 504 or a broken connection
      its outcome is unknown: send it again with the same `Idempotency-Key`.
    - `x-permission` of an operation is the permission that its token needs if the node has `acl.enabled`.
      Operations on tokens, policies and login rules always need a token.
    - Every response has the header `Cache-Control: no-store`.
    - A request may have the header `X-Request-Id`. The response and the node's log then use this id.
    - A request may state a name in the header `X-Konsul-Author`, in at most 128 bytes of printable UTF-8. Its changes
      then have the author `NAME (unverified)`. A node with `acl.enabled` ignores the header.
    - `HEAD` works wherever `GET` does, except on `/watch`, `/export` and `/snapshot`.
externalDocs:
  url: https://github.com/neogan74/konsul/blob/main/docs/http-api.md
servers:
  - {url: /, description: The node that served this document.}
  - {url: "http://127.0.0.1:8500", description: A local node with the default configuration.}
security:
  - bearer: []
  - tokenHeader: []
  - {}
tags:
  - {name: keys, description: "Keys, batches, transactions and watches."}
  - {name: services, description: Services and their instances.}
  - {name: hosts, description: The requests of host agents. Other programs do not need them.}
  - {name: checks, description: Health checks of instances and nodes.}
  - {name: sessions, description: "Sessions, which hold keys as locks. Only the owner and operators may use or end one."}
  - {name: data, description: "Backup, restore, export and import."}
  - {name: cluster, description: Members and leadership.}
  - {name: acl, description: "Tokens, policies and logins."}
  - {name: maintenance, description: Maintenance of the node that gets the request.}
  - {name: node, description: "Health, metrics and the description of a node."}

paths:
  /kv/{key}:
    parameters:
      - $ref: "#/components/parameters/Key"
    get:
      operationId: getKey
      tags: [keys]
      summary: Read a key
      description: |
        A value that is not UTF-8 is in base64, and the entry then has `encoding`. Clients such as curl can get only
        the value's bytes with `?raw=true`. That parameter is not listed, because generated code expects JSON.
        In protobuf, the entry is in the message `GetResponse` of `kv.proto`.
      x-permission: "keys: read for the name"
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
        - $ref: "#/components/parameters/BlockingIndex"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200":
          description: The entry.
          headers: &readHeaders
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
            X-Konsul-Index: {$ref: "#/components/headers/ResponseIndex"}
            X-Konsul-Node: {$ref: "#/components/headers/RespondingNode"}
            X-Konsul-Leader: {$ref: "#/components/headers/LeaderId"}
            X-Konsul-Cluster: {$ref: "#/components/headers/ClusterId"}
            X-Konsul-Staleness-Ms: {$ref: "#/components/headers/Staleness"}
          content: {application/json: {schema: {$ref: "#/components/schemas/Entry"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: putKey
      tags: [keys]
      summary: Write a key, or acquire or release it as a lock
      x-permission: "keys: write for the name"
      parameters: &putParameters
        - $ref: "#/components/parameters/Cas"
        - name: flags
          in: query
          description: A number that is stored with the entry.
          schema: {type: integer, format: uint64, minimum: 0}
        - name: ttl
          in: query
          description: The key's lifetime, from 100ms on. Without it the key is permanent.
          schema: {$ref: "#/components/schemas/Duration"}
        - {name: acquire, in: query, schema: {type: string}, description: The session that is to hold the key.}
        - name: wait
          in: query
          description: |
            Wait in the key's queue, and fail only if the key is still taken after this time, at most 10m.
            The value has at most 4 KiB. `wait` needs `acquire`. `wait` excludes `cas` and `Idempotency-Key`.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: keep_value
          in: query
          description: |
            The acquired key keeps its value, flags and TTL. `keep_value` needs `wait`.
            `keep_value` excludes `body`, `flags` and `ttl`.
          schema: {type: boolean}
        - name: release
          in: query
          description: |
            The session that releases the key. `release` excludes `acquire` and `ttl`.
            `release` with `flags` needs `body`.
          schema: {type: string}
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody: {$ref: "#/components/requestBodies/PutBody"}
      responses: &putResponses
        "200":
          description: The key was written.
          headers: &writeHeaders
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
            X-Konsul-Index: {$ref: "#/components/headers/ResponseIndex"}
            X-Konsul-Node: {$ref: "#/components/headers/RespondingNode"}
            X-Konsul-Leader: {$ref: "#/components/headers/LeaderId"}
            X-Konsul-Cluster: {$ref: "#/components/headers/ClusterId"}
          content: {application/json: {schema: {$ref: "#/components/schemas/KeyWritten"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: postKey
      tags: [keys]
      summary: Write a key, as PUT does
      x-permission: "keys: write for the name"
      parameters: *putParameters
      requestBody: {$ref: "#/components/requestBodies/PutBody"}
      responses: *putResponses
    delete:
      operationId: deleteKey
      tags: [keys]
      summary: Delete a key
      x-permission: "keys: write for the name"
      parameters:
        - $ref: "#/components/parameters/Cas"
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The key no longer exists.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/KeyDeleted"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /kv:
    get:
      operationId: listKeys
      tags: [keys]
      summary: List keys or entries in byte order
      description: In protobuf, the response is the message `Page` of `kv.proto`.
      x-permission: "keys: list for each name"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - name: values
          in: query
          description: "Return entries instead of keys. This needs `keys: read`."
          schema: {type: boolean}
        - name: limit
          in: query
          description: The most keys on one page. A page also ends at 8 MiB.
          schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}
        - {name: after, in: query, schema: {type: string}, description: The field `next` of the previous page.}
        - name: separator
          in: query
          description: Keys that are equal up to the next separator after the prefix are returned as one name.
          schema: {type: string}
        - name: contains
          in: query
          description: |
            Only keys with this text in their name, in any case. `contains` excludes `separator`.
            One request examines a bounded number of keys, so a page can be empty and have `next`.
          schema: {type: string}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
        - $ref: "#/components/parameters/BlockingIndex"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200":
          description: One page.
          headers: &filteredHeaders
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
            X-Konsul-Index: {$ref: "#/components/headers/ResponseIndex"}
            X-Konsul-Node: {$ref: "#/components/headers/RespondingNode"}
            X-Konsul-Leader: {$ref: "#/components/headers/LeaderId"}
            X-Konsul-Cluster: {$ref: "#/components/headers/ClusterId"}
            X-Konsul-Staleness-Ms: {$ref: "#/components/headers/Staleness"}
            X-Konsul-Permissions: {$ref: "#/components/headers/PermissionsDigest"}
          content: {application/json: {schema: {$ref: "#/components/schemas/Page"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deletePrefix
      tags: [keys]
      summary: Delete all keys with a prefix, as one write
      x-permission: "keys: write for each name"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/All"
        - {name: dry_run, in: query, schema: {type: boolean}, description: "Delete nothing, and report whether the deletion could be undone."}
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The keys were deleted, unless it is a dry run.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/PrefixDeleted"}}}
        default: {$ref: "#/components/responses/Failure"}

  /add:
    post:
      operationId: add
      tags: [keys]
      summary: Add to the integer in a key atomically
      description: >-
        A missing key counts as 0. The key keeps its flags, its lock and its TTL. The errors `not_integer` and
        `overflow` change nothing. Repeat a request whose outcome is unknown only with an `Idempotency-Key`.
      x-permission: "keys: write for each name"
      parameters:
        - {name: key, in: query, required: true, schema: {type: string}, description: The key of the counter.}
        - name: delta
          in: query
          required: true
          description: The amount, which may be negative.
          schema: {type: integer, format: int64}
        - name: ttl
          in: query
          description: The key's lifetime, unless it has one already.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: cas
          in: query
          description: Add only if the key has this `modify_index`; with 0, only if it does not exist.
          schema: {$ref: "#/components/schemas/Index"}
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The key has the sum.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Added"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /changes:
    get:
      operationId: listChanges
      tags: [keys]
      summary: List the newest changes of keys
      description: "`key` excludes `prefix`. To read the value of a change, send its `index` as `at` to `getKey`."
      x-permission: "keys: read for each name"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - {name: key, in: query, schema: {type: string, minLength: 1}, description: Only this key.}
        - {name: author, in: query, schema: {type: string}, description: "Only changes by this name, whether it is verified or not."}
        - {name: change, in: query, schema: {$ref: "#/components/schemas/Index"}, description: "Only the change that has this index, with all its parts."}
        - name: group
          in: query
          description: List only five keys of each change, and count changes for the limit.
          schema: {type: boolean}
        - name: condense
          in: query
          description: |
            Group the list, and hide noise, which is the repeated writes of programs.
            With `prefix`, `key` or `author`, a page still begins with the newest change that they select.
          schema: {type: boolean}
        - name: since
          in: query
          description: Only changes after this point, which may be before the history.
          schema: {$ref: "#/components/schemas/Point"}
        - name: limit
          in: query
          description: The most changes on one page. After a long search, a page can be short or empty.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - name: after
          in: query
          description: The field `next` of the previous page, or an index to continue with the older ones.
          schema: {type: string}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
      responses:
        "200":
          description: One page, with the newest index first and the keys of one index in byte order.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Log"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
  /undo:
    post:
      operationId: undo
      tags: [keys]
      summary: Revert one change, and keep all later writes
      description: |
        An undo writes nothing if a key has changed since or is locked. After an error it is safe to repeat the request.
        `merge_at` and `no_verify` need `merge`.
        With `partial` it also accepts a change with keys that the token may not read, or that the history has lost.
      x-permission: "keys: write for each name"
      parameters:
        - {name: index, in: query, required: true, schema: {type: integer, format: int64, minimum: 2}, description: "The index of the change, or of any of its parts."}
        - {name: merge, in: query, schema: {type: boolean}, description: Revert only the lines of the change in a text that was edited again.}
        - name: merge_at
          in: query
          description: The state whose values are merged. Send that of a dry run to store exactly its preview.
          schema: {$ref: "#/components/schemas/Index"}
        - {name: no_verify, in: query, schema: {type: boolean}, description: Accept merged JSON or YAML that does not parse.}
        - $ref: "#/components/parameters/Partial"
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/DryRun"
      requestBody:
        description: Revert only these keys of the change. A change that the log marks as `independent` requires them.
        content: {application/json: {schema: {$ref: "#/components/schemas/BatchKeys"}}}
      responses:
        "200":
          description: The keys are written, except for skipped keys and conflicts.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/RollbackResult"}}}
        "409": {$ref: "#/components/responses/RollbackWithheld"}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /rollback:
    post:
      operationId: rollback
      tags: [keys]
      summary: Return the keys with a prefix to their state at an earlier index or time
      description: |
        The request has exactly one of `key`, `prefix` and `all`.
        A large rollback is written in parts. After an error it is safe to repeat the request with the same indexes.
      x-permission: "keys: write for each name"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - {name: all, in: query, schema: {type: boolean}, description: Select all keys.}
        - {name: key, in: query, schema: {type: string}, description: Select only this key.}
        - name: to
          in: query
          required: true
          description: The state that is restored.
          schema: {$ref: "#/components/schemas/Point"}
        - name: from
          in: query
          description: Writes after this state are kept. The default is the newest state.
          schema: {$ref: "#/components/schemas/Point"}
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/DryRun"
      responses:
        "200":
          description: The keys are written, except for skipped keys and conflicts.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/RollbackResult"}}}
        "409": {$ref: "#/components/responses/RollbackWithheld"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /diff:
    get:
      operationId: diffKeys
      tags: [keys]
      summary: List the keys that differ between two states, in byte order
      description: An earlier deadline is a difference, as for an undo or a rollback. A renewed or longer TTL is none.
      x-permission: "keys: read for each name"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - {name: from, in: query, required: true, schema: {$ref: "#/components/schemas/Point"}, description: The earlier state.}
        - {name: to, in: query, schema: {$ref: "#/components/schemas/Point"}, description: The later state. The default is the newest.}
        - {name: values, in: query, schema: {type: boolean}, description: Also return the entries.}
        - name: limit
          in: query
          description: The most differences on one page. A page can be shorter or empty although more follow.
          schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}
        - {name: after, in: query, schema: {type: string}, description: The field `next` of the previous page. Also send its `from` and `to`.}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
      responses:
        "200":
          description: One page. Keys that the token may not read are omitted.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/DiffPage"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /apply:
    post:
      operationId: applyKeys
      tags: [keys]
      summary: Make the keys with a prefix equal to the items
      description: |
        A dry run needs `keys: read` for the whole prefix, and any other request `keys: write`. It writes nothing if a key
        has changed since `from`, or is locked.
        After an error it is safe to repeat the request with the same index as `from`.
      x-permission: "keys: read for each name"
      parameters:
        - {name: prefix, in: query, required: true, schema: {type: string}, description: The prefix of all items. It ends with a slash.}
        - {name: prune, in: query, schema: {type: boolean}, description: Remove the other keys with the prefix.}
        - {name: keys_after, in: query, schema: {type: string}, description: Compare and prune only the keys above this one.}
        - {name: keys_until, in: query, schema: {type: string}, description: Compare and prune only the keys up to this one.}
        - {name: more, in: query, schema: {type: boolean}, description: Leave the change unfinished for the next page.}
        - {name: change, in: query, schema: {$ref: "#/components/schemas/Index"}, description: Continue this unfinished change of the caller.}
        - {name: from, in: query, schema: {$ref: "#/components/schemas/Point"}, description: Writes after this state are kept. The default is the newest state.}
        - $ref: "#/components/parameters/Partial"
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/DryRun"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ApplyItems"}}}
      responses:
        "200":
          description: The differences are written, except for skipped keys and conflicts.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/ApplyResult"}}}
        "409": {$ref: "#/components/responses/ApplyWithheld"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /copy:
    post:
      operationId: copyKeys
      tags: [keys]
      summary: Copy or move a folder or a key
      description: |
        An apply whose items are the stored keys of the source. It needs `keys: read` for the whole source and the whole
        destination. Unless it is a dry run, it needs `keys: write` for the destination, and for the source of a move.
        After an error it is safe to repeat the request with the same index as `from`.
      x-permission: "keys: read for each name"
      parameters:
        - {name: source, in: query, required: true, schema: {type: string}, description: A key or a folder. A folder ends with a slash.}
        - {name: destination, in: query, required: true, schema: {type: string}, description: Another key or folder. One folder must not contain the other.}
        - {name: move, in: query, schema: {type: boolean}, description: Delete each key of the source together with the write of its copy.}
        - {name: prune, in: query, schema: {type: boolean}, description: Remove the other keys of the destination. It excludes `move`.}
        - {name: from, in: query, schema: {$ref: "#/components/schemas/Point"}, description: The state that is copied. Later writes are kept. The default is the newest state.}
        - $ref: "#/components/parameters/Partial"
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/DryRun"
      responses:
        "200":
          description: The differences are written, except for skipped keys and conflicts.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/ApplyResult"}}}
        "409": {$ref: "#/components/responses/ApplyWithheld"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /batch/set:
    post:
      operationId: batchSet
      tags: [keys]
      summary: Write several keys atomically
      x-permission: "keys: write for each name"
      parameters:
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/BatchItems"}}}
      responses:
        "200":
          description: All keys were written.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/BatchWritten"}}}
        default: {$ref: "#/components/responses/Failure"}

  /batch/get:
    post:
      operationId: batchGet
      tags: [keys]
      summary: Read several keys at one index
      x-permission: "keys: read for each name"
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/BatchKeys"}}}
      responses:
        "200":
          description: The values. Keys that the token may not read are omitted.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/BatchFound"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /bulk:
    post:
      operationId: bulk
      tags: [keys]
      summary: Send independent gets, or independent writes, in one request
      description: >-
        Each operation succeeds or fails by itself, and they run in any order. A write needs `keys: write` for its key.
        The parameters are only for gets. In protobuf, the messages are `Bulk` and `BulkResults` of `kv.proto`.
      x-permission: "keys: read for each name"
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Bulk"}}}
      responses:
        "200":
          description: One result for each operation, in the order of the request. Check the status of each.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/BulkResults"}}}
        default: {$ref: "#/components/responses/Failure"}

  /batch/delete:
    post:
      operationId: batchDelete
      tags: [keys]
      summary: Delete several keys atomically
      x-permission: "keys: write for each name"
      parameters:
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/BatchKeys"}}}
      responses:
        "200":
          description: The keys no longer exist.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/BatchDeleted"}}}
        default: {$ref: "#/components/responses/Failure"}

  /txn:
    post:
      operationId: transaction
      tags: [keys]
      summary: Run a transaction
      description: "An operation that writes needs `keys: write` for its key, in either branch. The parameter `message` replaces the field `message`."
      x-permission: "keys: read for each name"
      parameters:
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Txn"}}}
      responses:
        "200":
          description: One of the branches was applied.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/TxnResult"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /watch:
    get:
      operationId: watch
      tags: [keys]
      summary: Stream the changes of keys or services
      description: >-
        Most generated clients cannot stream: they return the events as one text when `wait` has passed. Use blocking
        reads with them, which are `getKey`, `listKeys`, `getService` and `listServices` with `index`.

        The request has exactly one of `key`, `prefix`, `service` and `services`. `state` needs `prefix`.
        `consistency` and `max_stale` need `state`.
        If a node fails or recovers, each instance that depends on it gets an event.
      x-permission: "keys: read or services: read for each name"
      parameters:
        - {name: key, in: query, schema: {type: string}, description: Watch this key.}
        - name: prefix
          in: query
          description: Watch the keys with this prefix. An empty prefix selects all keys.
          allowEmptyValue: true
          schema: {type: string}
        - {name: service, in: query, schema: {type: string}, description: Watch the instances of this service.}
        - {name: services, in: query, schema: {type: boolean}, description: Watch all services.}
        - name: from
          in: query
          description: Send the changes after this state, or with 0 all changes. The default is the newest index.
          schema: {$ref: "#/components/schemas/Point"}
        - name: state
          in: query
          description: >-
            Begin with the keys of `prefix`: the event `reset`, a `put` for each key, and `synced`. The stream begins
            anew in this way whenever changes cannot continue the client's copy. It excludes `from`.
          schema: {type: boolean}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - name: wait
          in: query
          required: true
          description: |
            The stream ends after this time, but never within an index. Clients that can stream, such as curl and
            EventSource, may omit it to get a stream without an end.
          schema: {$ref: "#/components/schemas/Duration"}
        - {name: prev, in: query, schema: {type: boolean}, description: Add the previous state to deletions.}
        - $ref: "#/components/parameters/InCluster"
        - name: Last-Event-ID
          in: header
          description: The last `id` of an earlier stream, after which this one continues. It takes precedence over `from`.
          schema: {type: string}
      responses:
        "200":
          description: |
            Server-sent events, each change once and in order. `event` is the kind, and `data` JSON with the schema that
            `x-events` names. The stream has a comment or `alive` at least every 2 s, and ends with `error` or after
            `wait`.

            Events with one index are one change. Only the last of them has `last` and an `id`. Apply them together
            when it arrives. To resume, drop the events of an incomplete index and send the last `id`.
          headers: *filteredHeaders
          content:
            text/event-stream:
              schema: {type: string}
              x-events:
                put: {$ref: "#/components/schemas/PutEvent"}
                delete: {$ref: "#/components/schemas/DeleteEvent"}
                permissions: {$ref: "#/components/schemas/PermissionsEvent"}
                reset: {$ref: "#/components/schemas/ResetEvent"}
                synced: {$ref: "#/components/schemas/SyncedEvent"}
                alive: {$ref: "#/components/schemas/AliveEvent"}
                error: {$ref: "#/components/schemas/Error"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /services:
    get:
      operationId: listServices
      tags: [services]
      summary: List the services that have an instance
      description: "`detail`, `tag`, `meta` and `healthy` need `services: read`."
      x-permission: "services: list for each name"
      parameters:
        - {name: detail, in: query, schema: {type: boolean}, description: Return complete services in `details` instead of names.}
        - $ref: "#/components/parameters/WithTag"
        - $ref: "#/components/parameters/WithMeta"
        - $ref: "#/components/parameters/Healthy"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
        - $ref: "#/components/parameters/BlockingIndex"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200":
          description: The services, sorted by name.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/ServiceList"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /services/{name}:
    parameters:
      - $ref: "#/components/parameters/ServiceName"
    get:
      operationId: getService
      tags: [services]
      summary: Read a service with its instances
      x-permission: "services: read for the name"
      parameters:
        - $ref: "#/components/parameters/WithTag"
        - $ref: "#/components/parameters/WithMeta"
        - $ref: "#/components/parameters/Healthy"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
        - $ref: "#/components/parameters/BlockingIndex"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200":
          description: The service with the selected instances.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Service"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: registerInstance
      tags: [services]
      summary: Register or replace an instance
      description: "An `http`, `tcp` or `grpc` check whose host is not the address of the instance also needs `checks: write`."
      x-permission: "services: write for the name"
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Registration"}}}
      responses:
        "200":
          description: The instance is registered.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Registered"}}}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deregisterService
      tags: [services]
      summary: Remove one instance or all instances
      description: "`id` excludes `all`. Without either, a service with several instances is refused."
      x-permission: "services: write for the name"
      parameters:
        - {name: id, in: query, schema: {type: string}, description: The instance. The default is the only one.}
        - {name: all, in: query, schema: {type: boolean}, description: Remove all instances.}
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The instances were removed.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Deregistered"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /services/{name}/heartbeat:
    parameters:
      - $ref: "#/components/parameters/ServiceName"
    put:
      operationId: heartbeat
      tags: [services]
      summary: Renew the TTL of an instance
      x-permission: "services: write for the name"
      parameters:
        - $ref: "#/components/parameters/InstanceId"
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The TTL starts again. Register again if `restore_index` is above the index of your registration.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/HeartbeatResult"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /services/{name}/checks:
    parameters:
      - $ref: "#/components/parameters/ServiceName"
    get:
      operationId: listServiceChecks
      tags: [checks]
      summary: List the checks of all instances of a service
      x-permission: "services: read for the name"
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
        - $ref: "#/components/parameters/BlockingIndex"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200":
          description: The checks, with `service`, `instance` and `node`.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/CheckList"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /services/{name}/checks/{check}:
    parameters:
      - $ref: "#/components/parameters/ServiceName"
      - $ref: "#/components/parameters/CheckId"
    put:
      operationId: reportInstanceCheck
      tags: [checks]
      summary: Report the status of a TTL or passive check of an instance
      x-permission: "services: write for the name"
      parameters:
        - $ref: "#/components/parameters/InstanceId"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody: {$ref: "#/components/requestBodies/CheckReportBody"}
      responses:
        "200":
          description: The check has the status.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/CheckUpdated"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /checks:
    get:
      operationId: listNodeChecks
      tags: [checks]
      summary: List the checks of nodes
      x-permission: "checks: read"
      parameters:
        - {name: node, in: query, schema: {type: string}, description: The id of a node. The default is all nodes.}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
        - $ref: "#/components/parameters/BlockingIndex"
        - $ref: "#/components/parameters/Wait"
      responses:
        "200":
          description: The checks, with `node`.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/CheckList"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /checks/{check}:
    parameters:
      - $ref: "#/components/parameters/CheckId"
    put:
      operationId: registerNodeCheck
      tags: [checks]
      summary: Register a check of the caller's agent
      description: The agent is the receiving member for a caller on its machine, and otherwise the shared node konsul-cluster. The check of a member counts for the health of its instances of /v1.
      x-permission: "checks: write"
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/CheckDefinition"}}}
      responses:
        "200":
          description: The check is registered.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/NodeCheckChanged"}}}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deregisterNodeCheck
      tags: [checks]
      summary: Remove a check of a node
      x-permission: "checks: write"
      parameters:
        - $ref: "#/components/parameters/NodeId"
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The check was removed.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/NodeCheckChanged"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /checks/{check}/status:
    parameters:
      - $ref: "#/components/parameters/CheckId"
    put:
      operationId: reportNodeCheck
      tags: [checks]
      summary: Report the status of a TTL or passive check of a node
      x-permission: "checks: write"
      parameters:
        - $ref: "#/components/parameters/NodeId"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody: {$ref: "#/components/requestBodies/CheckReportBody"}
      responses:
        "200":
          description: The check has the status.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/CheckUpdated"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /hosts/{name}:
    parameters:
      - &hostName {name: name, in: path, required: true, schema: {type: string}, description: The name of the host.}
    put:
      operationId: renewHost
      tags: [hosts]
      summary: Register a host and renew its lease
      x-permission: "hosts: write for the name"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/HostRenewal"}}}
      responses:
        "200":
          description: The host is registered.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/HostState"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /hosts/{name}/changes:
    parameters:
      - *hostName
    post:
      operationId: changeHost
      tags: [hosts]
      summary: Write or remove an instance or a check of a host
      x-permission: "hosts: write or services: write"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/HostChange"}}}
      responses:
        "200":
          description: The registry has the change.
          headers: *writeHeaders
          content: {application/json: {schema: {type: object}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /hosts/{name}/leave:
    parameters:
      - *hostName
    post:
      operationId: leaveHost
      tags: [hosts]
      summary: End the lease of a host and have it removed
      x-permission: "hosts: write for the name"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/HostLeave"}}}
      responses:
        "200":
          description: Discovery has no host with this name and id.
          headers: *writeHeaders
          content: {application/json: {schema: {type: object}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /sessions:
    get:
      operationId: listSessions
      tags: [sessions]
      summary: List the sessions
      x-permission: "sessions: read"
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
      responses:
        "200":
          description: All sessions.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/SessionList"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: createSession
      tags: [sessions]
      summary: Create a session
      x-permission: "sessions: write"
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/NewSession"}}}
      responses:
        "201":
          description: The session was created.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/SessionCreated"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /sessions/{session}:
    parameters:
      - $ref: "#/components/parameters/SessionId"
    get:
      operationId: getSession
      tags: [sessions]
      summary: Read a session
      x-permission: "sessions: read"
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
      responses:
        "200":
          description: The session.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Session"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: destroySession
      tags: [sessions]
      summary: End a session, and release or delete its keys
      x-permission: "sessions: write"
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The session has ended.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/SessionDestroyed"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /sessions/{session}/renew:
    parameters:
      - $ref: "#/components/parameters/SessionId"
    put:
      operationId: renewSession
      tags: [sessions]
      summary: Renew the TTL of a session
      x-permission: "sessions: write"
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The TTL starts again.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/SessionRenewed"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /lock-delays:
    delete:
      operationId: endLockDelays
      tags: [sessions]
      summary: End the lock delay of a key, or those of a prefix
      description: >-
        The request has exactly one of `key`, `prefix` and `all`. The token also needs `cluster: write`.
        Make sure first that the former holders have stopped.
      x-permission: "sessions: write"
      parameters:
        - {name: key, in: query, schema: {type: string}, description: The key of one lock.}
        - $ref: "#/components/parameters/Prefix"
        - {name: all, in: query, schema: {type: boolean}, description: Select all keys.}
      responses:
        "200":
          description: The lock delays have ended.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/LockDelaysEnded"}}}
        default: {$ref: "#/components/responses/Failure"}

  /backup:
    post:
      operationId: saveBackup
      tags: [data]
      summary: Save a backup in the node's backup directory
      x-permission: "data: write"
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/BackupRequest"}}}
      responses:
        "200":
          description: The file is on disk.
          headers: &plainHeaders
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
          content: {application/json: {schema: {$ref: "#/components/schemas/BackupSaved"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /backups:
    get:
      operationId: listBackups
      tags: [data]
      summary: List the node's backup files and its scheduled backups
      x-permission: "data: read"
      responses:
        "200":
          description: The backups.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/BackupList"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /restore:
    get:
      operationId: getRestoreProgress
      tags: [data]
      summary: Show how far this node is with a restore
      x-permission: "data: read"
      responses:
        "200":
          description: The progress on this node, whichever node has received the restore.
          content: {application/json: {schema: {$ref: "#/components/schemas/RestoreProgress"}}}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: restoreBackup
      tags: [data]
      summary: Replace the cluster's data with backups from the node's backup directory
      x-permission: "data: write"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/RestoreRequest"}}}
      responses:
        "200": {$ref: "#/components/responses/Restored"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /snapshot:
    get:
      operationId: downloadBackup
      tags: [data]
      summary: Download a backup
      x-permission: "data: read"
      parameters:
        - name: since
          in: query
          description: Return an increment with the changes after this index.
          schema: {$ref: "#/components/schemas/Index"}
        - $ref: "#/components/parameters/Consistency"
      responses:
        "200":
          description: The backup. It is encrypted if the node's data is.
          headers:
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
            X-Konsul-Index: {$ref: "#/components/headers/ResponseIndex"}
            X-Konsul-Node: {$ref: "#/components/headers/RespondingNode"}
            X-Konsul-Leader: {$ref: "#/components/headers/LeaderId"}
            X-Konsul-Cluster: {$ref: "#/components/headers/ClusterId"}
            X-Konsul-Since:
              description: The index after which an increment starts; 0 for a full backup.
              required: true
              schema: {$ref: "#/components/schemas/Index"}
            Content-Disposition: {description: The default name of the file., required: true, schema: {type: string}}
          content: {application/octet-stream: {schema: {$ref: "#/components/schemas/Bytes"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: uploadBackup
      tags: [data]
      summary: Replace the cluster's data with the full backup in the body
      x-permission: "data: write"
      parameters:
        - name: with_acl
          in: query
          description: "Also replace tokens, policies and login rules. This needs `acl: write`."
          schema: {type: boolean}
        - name: dry_run
          in: query
          description: Verify and describe the backup, and change nothing.
          schema: {type: boolean}
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {$ref: "#/components/schemas/Bytes"}}}
      responses:
        "200": {$ref: "#/components/responses/Restored"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /export:
    get:
      operationId: exportData
      tags: [data]
      summary: Export keys, services and nodes as one JSON document
      description: With `prefix` the document has only keys.
      x-permission: "keys: read or services: read for each name"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MaxStale"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/InCluster"
      responses:
        "200":
          description: The data at one index.
          headers: *readHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Export"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /import:
    post:
      operationId: importData
      tags: [data]
      summary: Import an exported document
      description: >-
        The keys that differ are one change, which an undo reverts. Services and nodes have no undo. The document is written
        while it is read, so send a dry run first. With `prefix` it imports only keys, and fails if there are none.
      x-permission: "data: write"
      parameters:
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/WithMessage"
        - $ref: "#/components/parameters/DryRun"
        - {name: from, in: query, schema: {$ref: "#/components/schemas/Point"}, description: Keys that have changed after this state are kept. By default they are overwritten.}
        - $ref: "#/components/parameters/Partial"
        - name: on_conflict
          in: query
          description: The treatment of keys, services and nodes that exist.
          schema: {type: string, enum: [overwrite, skip, fail], default: overwrite}
        - name: Prefer
          in: header
          description: Makes a dry run faster. It finds the same errors and conflicts, but its other counts of keys are incomplete.
          schema: {type: string, enum: [return=minimal]}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Export"}}}
      responses:
        "200":
          description: The import is complete.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/status:
    get:
      operationId: getClusterStatus
      tags: [cluster]
      summary: Read the state of the cluster as this node sees it
      x-permission: "cluster: read"
      responses:
        "200":
          description: The status.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterStatus"}}}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/leader:
    get:
      operationId: getLeader
      tags: [cluster]
      summary: Read the leader's id and addresses
      x-permission: "cluster: read"
      responses:
        "200":
          description: The leader.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Leader"}}}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/peers:
    get:
      operationId: listPeers
      tags: [cluster]
      summary: List the members
      x-permission: "cluster: read"
      responses:
        "200":
          description: The members.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/PeerList"}}}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/digest:
    get:
      operationId: getDigest
      tags: [cluster]
      summary: Hash this node's replicated state
      x-permission: "cluster: read"
      parameters:
        - {name: at, in: query, schema: {$ref: "#/components/schemas/PastIndex"}, description: Hash the state at this recent index. An older one is `compacted` even if the history has it.}
      responses:
        "200":
          description: The digest. All nodes have the same one at one index.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Digest"}}}
        "410": {$ref: "#/components/responses/Gone"}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/join:
    post:
      operationId: joinCluster
      tags: [cluster]
      summary: Join a cluster, or add another node to this one
      x-permission: "cluster: write"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/JoinRequest"}}}
      responses:
        "200":
          description: The node is a member. A new member votes when it has caught up.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Joined"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/leave/{id}:
    delete:
      operationId: removeMember
      tags: [cluster]
      summary: Remove a member
      x-permission: "cluster: write"
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: The id of the node.}
      responses:
        "200":
          description: The node is no longer a member.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/MemberRemoved"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/transfer:
    post:
      operationId: transferLeadership
      tags: [cluster]
      summary: Transfer the leadership
      x-permission: "cluster: write"
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/TransferRequest"}}}
      responses:
        "200":
          description: The new leader is elected.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Transferred"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/snapshot:
    post:
      operationId: takeRaftSnapshot
      tags: [cluster]
      summary: Take a Raft snapshot on the leader
      description: A Raft snapshot shortens the log. It is not a backup.
      x-permission: "cluster: write"
      responses:
        "200":
          description: The snapshot is on disk.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/SnapshotTaken"}}}
        default: {$ref: "#/components/responses/Failure"}

  /cluster/bootstrap:
    post:
      operationId: bootstrapCluster
      tags: [cluster]
      summary: Agree on the first members (only between nodes)
      description: Nodes with TLS use their Raft port instead, and refuse this request.
      x-permission: "cluster: write"
      x-internal: true
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/BootstrapRequest"}}}
      responses:
        "200":
          description: The node's vote.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/BootstrapVote"}}}
        default: {$ref: "#/components/responses/Failure"}

  /acl/bootstrap:
    post:
      operationId: createFirstToken
      tags: [acl]
      summary: Create the first token, with the policy `management`
      description: This works once, for root or the node's user, over a loopback address and without a proxy.
      x-permission: nothing
      security: []
      responses:
        "201":
          description: The token with its secret.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/self:
    get:
      operationId: getOwnToken
      tags: [acl]
      summary: Read the token of this request
      x-permission: a valid token
      security: &tokenRequired [{bearer: []}, {tokenHeader: []}]
      responses:
        "200":
          description: The token with its rules.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deleteOwnToken
      tags: [acl]
      summary: Delete the token of this request, if it is from a login
      description: &endsSessions If it is the last token with its name, the sessions of that name end.
      x-permission: a valid token
      security: *tokenRequired
      responses:
        "200": {$ref: "#/components/responses/AclRemoved"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/login:
    post:
      operationId: logIn
      tags: [acl]
      summary: Exchange a JWT for a token that expires
      description: This is safe to repeat. An unknown rule or a refused JWT gets 401.
      x-permission: nothing
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Login"}}}
      responses:
        "201":
          description: The token with its secret.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/login-rules:
    get:
      operationId: listLoginRules
      tags: [acl]
      summary: List the login rules
      x-permission: "acl: read"
      security: *tokenRequired
      responses:
        "200":
          description: All login rules.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/LoginRuleList"}}}
        default: {$ref: "#/components/responses/Failure"}

  /acl/login-rules/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {$ref: "#/components/schemas/Name"}, description: The login rule.}
    get:
      operationId: getLoginRule
      tags: [acl]
      summary: Read a login rule
      x-permission: "acl: read"
      security: *tokenRequired
      responses:
        "200": {$ref: "#/components/responses/OneLoginRule"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: putLoginRule
      tags: [acl]
      summary: Create or replace a login rule
      description: A change revokes the rule's tokens and ends their sessions. An equal rule changes nothing.
      x-permission: "acl: write"
      security: *tokenRequired
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/LoginRuleDefinition"}}}
      responses:
        "200": {$ref: "#/components/responses/OneLoginRule"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deleteLoginRule
      tags: [acl]
      summary: Delete a login rule, revoke its tokens and end their sessions
      x-permission: "acl: write"
      security: *tokenRequired
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200": {$ref: "#/components/responses/AclRemoved"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/rules:
    get:
      operationId: getAccess
      tags: [acl]
      summary: Get the rules that apply to the request, with or without a token
      x-permission: nothing
      responses:
        "200":
          description: The rules. Without `acl.enabled` they allow everything.
          content: {application/json: {schema: {$ref: "#/components/schemas/Access"}}}
        default: {$ref: "#/components/responses/Failure"}

  /acl/check:
    post:
      operationId: checkPermission
      tags: [acl]
      summary: Find out whether a token has a permission
      x-permission: a valid token
      security: *tokenRequired
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/PermissionQuery"}}}
      responses:
        "200":
          description: The decision and its rule.
          headers:
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
            X-Konsul-Index: {description: Only for another token., schema: {$ref: "#/components/schemas/Index"}}
            X-Konsul-Node: {description: Only for another token., schema: {type: string}}
            X-Konsul-Leader: {$ref: "#/components/headers/LeaderId"}
            X-Konsul-Cluster: {$ref: "#/components/headers/ClusterId"}
          content: {application/json: {schema: {$ref: "#/components/schemas/Decision"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/policies:
    get:
      operationId: listPolicies
      tags: [acl]
      summary: List the policies
      x-permission: "acl: read"
      security: *tokenRequired
      responses:
        "200":
          description: All policies, the built-in ones first.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/PolicyList"}}}
        default: {$ref: "#/components/responses/Failure"}

  /acl/policies/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {$ref: "#/components/schemas/Name"}, description: The policy.}
    get:
      operationId: getPolicy
      tags: [acl]
      summary: Read a policy
      x-permission: "acl: read"
      security: *tokenRequired
      responses:
        "200": {$ref: "#/components/responses/OnePolicy"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: putPolicy
      tags: [acl]
      summary: Create or replace a policy
      x-permission: "acl: write"
      security: *tokenRequired
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/PolicyDefinition"}}}
      responses:
        "200": {$ref: "#/components/responses/OnePolicy"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deletePolicy
      tags: [acl]
      summary: Delete a policy that no token or login rule has
      x-permission: "acl: write"
      security: *tokenRequired
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200": {$ref: "#/components/responses/AclRemoved"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/tokens:
    get:
      operationId: listTokens
      tags: [acl]
      summary: List the tokens
      x-permission: "acl: read"
      security: *tokenRequired
      responses:
        "200":
          description: All tokens, without secrets.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/TokenList"}}}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: createToken
      tags: [acl]
      summary: Create a token
      x-permission: "acl: write"
      security: *tokenRequired
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/NewToken"}}}
      responses:
        "201":
          description: The token with its secret.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/tokens/{id}:
    parameters:
      - $ref: "#/components/parameters/TokenId"
    get:
      operationId: getToken
      tags: [acl]
      summary: Read a token
      x-permission: "acl: read"
      security: *tokenRequired
      responses:
        "200":
          description: The token, without its secret.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: updateToken
      tags: [acl]
      summary: Replace the description and the policies of a token
      x-permission: "acl: write"
      security: *tokenRequired
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/TokenUpdate"}}}
      responses:
        "200":
          description: The token, without its secret.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deleteToken
      tags: [acl]
      summary: Delete a token
      description: *endsSessions
      x-permission: "acl: write"
      security: *tokenRequired
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200": {$ref: "#/components/responses/AclRemoved"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /acl/tokens/{id}/rotate:
    parameters:
      - $ref: "#/components/parameters/TokenId"
    post:
      operationId: rotateToken
      tags: [acl]
      summary: Replace the secret of a token, and end the sessions of its name
      x-permission: "acl: write"
      security: *tokenRequired
      responses:
        "200":
          description: The token with its new secret. The old secret is invalid.
          headers: *writeHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Failure"}

  /admin/gc:
    post:
      operationId: collectGarbage
      tags: [maintenance]
      summary: Remove old versions from the engine, if they take much space
      x-permission: "cluster: write"
      responses: &maintenanceResponses
        "200":
          description: The work is complete.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Maintenance"}}}
        "202":
          description: The work has taken ten minutes, and continues in the background.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Maintenance"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /admin/compact:
    post:
      operationId: compact
      tags: [maintenance]
      summary: Take a Raft snapshot and compact the engine
      x-permission: "cluster: write"
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/CompactRequest"}}}
      responses: *maintenanceResponses

  /debug/pprof/{name}:
    get:
      operationId: getProfile
      tags: [maintenance]
      summary: Take a profile of this node
      description: Clients such as curl can get `heap`, `allocs` and `goroutine` as text with `?debug=1`, and the stack of each goroutine with `?debug=2`.
      x-permission: "cluster: write"
      parameters:
        - name: name
          in: path
          required: true
          description: The kind of profile; `profile` is the CPU.
          schema: {type: string, enum: [profile, trace, heap, allocs, goroutine]}
        - name: seconds
          in: query
          description: The duration of `profile` (default 30) or `trace` (default 1). 0 means the default. For other kinds, a number above 0 selects the change during that time.
          schema: {type: number, minimum: 0, maximum: 60}
        - name: gc
          in: query
          description: A number above 0 runs the garbage collector before `heap` or `allocs`.
          schema: {type: integer, minimum: 0}
      responses:
        "200":
          description: The profile for `go tool pprof`, or the trace for `go tool trace`.
          headers: *plainHeaders
          content: {application/octet-stream: {schema: {$ref: "#/components/schemas/Bytes"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /debug/config:
    get:
      operationId: getNodeConfig
      tags: [maintenance]
      summary: Read the options with which this node has started
      x-permission: "cluster: write"
      responses:
        "200":
          description: The options as YAML, with the source of each value.
          headers: *plainHeaders
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Failure"}

  /debug/log-level:
    get:
      operationId: getLogLevel
      tags: [maintenance]
      summary: Read the level of this node's log
      x-permission: "cluster: write"
      responses: &logLevelResponses
        "200":
          description: The current level.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/LogLevel"}}}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: setLogLevel
      tags: [maintenance]
      summary: Set the level of this node's log until a restart or SIGHUP
      x-permission: "cluster: write"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/LogLevel"}}}
      responses: *logLevelResponses

  /admin/config:
    post:
      operationId: enablePersistence
      tags: [maintenance]
      summary: Allow a node in memory to write its data to disk
      x-permission: "cluster: write"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigRequest"}}}
      responses:
        "200":
          description: The node accepts `POST /admin/sync`.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Configured"}}}
        default: {$ref: "#/components/responses/Failure"}

  /admin/sync:
    post:
      operationId: syncToDisk
      tags: [maintenance]
      summary: Write the data of a node in memory to its data directory
      x-permission: "cluster: write"
      responses:
        "200":
          description: The data is on disk.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Synced"}}}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Failure"}

  /health:
    get:
      operationId: getHealth
      tags: [node]
      summary: Read the health of the node, its disk and its data
      description: With `metrics.public` this needs no token.
      x-permission: "cluster: read"
      responses:
        "200":
          description: The node is healthy or degraded.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}
        "503":
          description: The node is unhealthy, or it cannot check the token.
          headers:
            X-Request-Id: {$ref: "#/components/headers/RequestId"}
            Retry-After: {$ref: "#/components/headers/RetryAfter"}
          content:
            application/json:
              schema:
                oneOf: [{$ref: "#/components/schemas/Health"}, {$ref: "#/components/schemas/Error"}]
        default: {$ref: "#/components/responses/Failure"}

  /dns-query:
    post:
      operationId: queryDNS
      tags: [services]
      summary: Answer a DNS query (RFC 8484)
      description: >-
        The answer has the records that the caller may read. A token with write on a host gets those
        of the policy `dns`, and may use the recursors. This needs no leader.
      x-permission: nothing
      parameters:
        - name: udp_size
          in: query
          description: Answer as over UDP, with at most this many bytes. Default as over TCP.
          schema: {type: integer, minimum: 512, maximum: 65535}
      requestBody:
        required: true
        content: {application/dns-message: {schema: {type: string, format: binary}}}
      responses:
        "200":
          description: The answer, whatever its DNS result is.
          content: {application/dns-message: {schema: {type: string, format: binary}}}
        default: {$ref: "#/components/responses/Failure"}

  /health/ready:
    get:
      operationId: getReadiness
      tags: [node]
      summary: Find out whether the node should get requests
      description: >-
        This is for load balancers, and for automation that replaces nodes. A node that is not ready responds with 503 and the reason.
        A node that joined with an empty disk is not ready while its copy of the history advances.
      x-permission: nothing
      security: []
      responses:
        "200": {$ref: "#/components/responses/ProbeSucceeded"}
        default: {$ref: "#/components/responses/Failure"}

  /health/live:
    get:
      operationId: getLiveness
      tags: [node]
      summary: Find out whether the process responds
      x-permission: nothing
      security: []
      responses:
        "200": {$ref: "#/components/responses/ProbeSucceeded"}
        default: {$ref: "#/components/responses/Failure"}

  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      summary: Read the metrics for Prometheus
      description: With `metrics.public` this needs no token.
      x-permission: "cluster: read"
      responses:
        "200":
          description: The metrics in Prometheus's text format.
          headers: *plainHeaders
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Failure"}

  /openapi.json:
    get:
      operationId: getOpenAPI
      tags: [node]
      summary: Read this document
      x-permission: nothing
      security: []
      responses:
        "200":
          description: The OpenAPI document of the node's version.
          headers: *plainHeaders
          content: {application/json: {schema: {type: object, additionalProperties: true}}}
        default: {$ref: "#/components/responses/Failure"}

  /:
    get:
      operationId: getWelcome
      tags: [node]
      summary: Read the node's version and the main paths
      x-permission: nothing
      security: []
      responses:
        "200":
          description: The version. A browser gets a page instead.
          headers: *plainHeaders
          content: {application/json: {schema: {$ref: "#/components/schemas/Welcome"}}}
        default: {$ref: "#/components/responses/Failure"}

components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: The secret of a token.}
    tokenHeader: {type: apiKey, in: header, name: X-Konsul-Token, description: The secret of a token.}

  parameters:
    Key:
      name: key
      in: path
      required: true
      description: |
        The rest of the path, percent-decoded once: 1 to 4,096 bytes. A key may have slashes, and `a/b` is the same
        key as `a%2Fb`. The node does not normalize the path. If a library or a proxy does, as with `a//b`, send the
        key as a parameter instead: `/kv/?key=a//b`.
      schema: {type: string, minLength: 1}
    ServiceName: {name: name, in: path, required: true, schema: {$ref: "#/components/schemas/Name"}, description: The service.}
    SessionId: {name: session, in: path, required: true, schema: {type: string}, description: The id of the session.}
    TokenId: {name: id, in: path, required: true, schema: {type: string}, description: The id of the token.}
    CheckId:
      name: check
      in: path
      required: true
      description: The id of the check. A slash must be encoded as `%2F`.
      schema: {$ref: "#/components/schemas/Id"}
    InstanceId: {name: id, in: query, schema: {type: string}, description: The instance. The default is the service's name.}
    NodeId: {name: node, in: query, schema: {type: string}, description: "The id of a node. The default is this member for a caller on its machine, else konsul-cluster."}
    Prefix: {name: prefix, in: query, schema: {type: string}, description: Select the keys that start with this text.}
    All: {name: all, in: query, schema: {type: boolean}, description: Select all keys. The request has exactly one of `prefix` and `all`.}
    DryRun: {name: dry_run, in: query, schema: {type: boolean}, description: "Check and count, but change nothing."}
    Partial: {name: partial, in: query, schema: {type: boolean}, description: "Write the other keys if some are conflicts or locked, instead of counting them in `withheld`."}
    WithMessage: {name: message, in: query, schema: {$ref: "#/components/schemas/ChangeMessage"}, description: The message of each change that the request makes.}
    Healthy: {name: healthy, in: query, schema: {type: boolean}, description: Select the healthy instances.}
    # A request has at most 16 parameters, so 10 are left for tags and pairs.
    WithTag:
      name: tag
      in: query
      description: Select the instances that have all these tags.
      schema: {type: array, maxItems: 5, items: {type: string}}
    WithMeta:
      name: meta
      in: query
      description: Select the instances that have all these pairs, each as `KEY:VALUE`.
      schema: {type: array, maxItems: 5, items: {type: string, pattern: "^[^:]+:"}}
    Cas:
      name: cas
      in: query
      description: Write only if the key has this `modify_index`; with 0, only if it does not exist.
      schema: {$ref: "#/components/schemas/Index"}
    Consistency:
      name: consistency
      in: query
      description: A stale read returns this node's state at once, also without a leader.
      schema: {type: string, enum: [linearizable, stale], default: linearizable}
    MaxStale:
      name: max_stale
      in: query
      description: With `consistency=stale`, the read becomes linearizable if the node's state is older than this.
      schema: {$ref: "#/components/schemas/Duration"}
    At:
      name: at
      in: query
      description: Read this state of the history. The header `X-Konsul-Index` has its index.
      schema: {$ref: "#/components/schemas/Point"}
    InCluster:
      name: X-Konsul-Cluster
      in: header
      description: The same header of the response from which the index comes. Any other cluster responds with `reset`.
      schema: {type: string}
    BlockingIndex:
      name: index
      in: query
      description: |
        Block until the result changes after this index, or until `wait` has passed. Send the header `X-Konsul-Index`
        of the previous response, which a 404 also has. `index` excludes `at`.
      schema: {$ref: "#/components/schemas/Index"}
    Wait:
      name: wait
      in: query
      description: The longest wait; by default 50s, at most 10m. A read without `index` does not wait.
      schema: {$ref: "#/components/schemas/Duration"}
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: For 10 minutes, requests with the same key are applied once and get the same response.
      schema: {type: string, minLength: 1, maxLength: 256}

  headers:
    RequestId: {description: The id of the request in the node's log., required: true, schema: {type: string}}
    ResponseIndex:
      description: The index up to which the response is complete.
      required: true
      schema: {$ref: "#/components/schemas/Index"}
    RespondingNode: {description: The id of the node that responds., required: true, schema: {type: string}}
    ClusterId: {description: The id of the cluster to which the index belongs., schema: {type: string}}
    LeaderId: {description: "The id of the leader, if one is known.", schema: {type: string}}
    Staleness: {description: The age of a stale read's state in milliseconds., schema: {type: integer, format: int64}}
    PermissionsDigest: {description: "With tokens, a text that changes with the caller's permissions.", schema: {type: string}}
    RetryAfter: {description: The seconds after which the same request may succeed., schema: {type: integer}}

  requestBodies:
    PutBody:
      description: |
        A value of at most 512 KiB, as bytes or in a JSON object. A release with an empty body keeps the value and
        the flags. Otherwise an empty body is the empty value, unless its content type is JSON.
        With curl's default content type, POST reads a JSON object that has the field `value` as
        JSON, and PUT refuses one that has only the fields of a put. Other bodies are bytes.
      content:
        application/json: {schema: {$ref: "#/components/schemas/Put"}}
        application/octet-stream: {schema: {$ref: "#/components/schemas/Bytes"}}
    CheckReportBody:
      required: true
      content: {application/json: {schema: {$ref: "#/components/schemas/CheckReport"}}}

  responses:
    Failure:
      description: An error. Its code determines the status.
      headers: &errorHeaders
        X-Request-Id: {$ref: "#/components/headers/RequestId"}
        X-Konsul-Index: {description: The index at which the request failed., schema: {$ref: "#/components/schemas/Index"}}
        X-Konsul-Node: {description: The id of the node that responds., schema: {type: string}}
        X-Konsul-Leader: {$ref: "#/components/headers/LeaderId"}
        X-Konsul-Cluster: {$ref: "#/components/headers/ClusterId"}
        X-Konsul-Staleness-Ms: {$ref: "#/components/headers/Staleness"}
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    NotFound:
      description: Something that the request names does not exist.
      headers: *errorHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    Conflict:
      description: The current state does not allow the request.
      headers: *errorHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    RollbackWithheld:
      description: Keys differ, but none is written. The code is `withheld`, and the other fields name the keys.
      headers: *errorHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/RollbackResult"}}}
    ApplyWithheld:
      description: Keys differ, but none is written. The code is `withheld`, and the other fields name the keys.
      headers: *errorHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/ApplyResult"}}}
    Gone:
      description: The index is no longer in the history, a restore has replaced the data, or the service has expired.
      headers: *errorHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    Restored:
      description: The cluster has the data of the backup.
      headers: *plainHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/RestoreResult"}}}
    OnePolicy:
      description: The policy.
      headers: *writeHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/Policy"}}}
    OneLoginRule:
      description: The login rule, with its defaults.
      headers: *writeHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/LoginRule"}}}
    AclRemoved:
      description: The token, policy or login rule was deleted.
      headers: *writeHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/AclDeleted"}}}
    ProbeSucceeded:
      description: The probe has succeeded.
      headers: *plainHeaders
      content: {application/json: {schema: {$ref: "#/components/schemas/Probe"}}}

  schemas:
    # Only flags have the format uint64. A generator that does not know a format may use 32 bits.
    Index: {type: integer, format: int64, minimum: 0, description: The position of a write in the cluster's log.}
    PastIndex: {type: integer, format: int64, minimum: 1, description: An index that the cluster has reached.}
    Point:
      type: string
      minLength: 1
      example: "1"
      description: A state of the history, as an index, a time with its zone such as `2026-03-01T09:30:00Z`, or an age such as `10m` or `2d`. A number is always an index.
    Count: {type: integer, format: int64, minimum: 0}
    Flags: {type: integer, format: uint64, minimum: 0, description: A number that is stored with an entry for the client.}
    Bytes: {type: string, format: binary}
    Duration:
      type: string
      pattern: "^(0|([0-9]+([.][0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$"
      example: 1m30s
      description: Numbers with units. In a request it may begin with days, as in `7d` or `1d12h`. A response has no days.
    Name: {type: string, minLength: 1, maxLength: 128, description: Printable text without a slash.}
    Id: {type: string, minLength: 1, maxLength: 512, description: Printable text.}
    Encoding:
      type: string
      enum: [base64, utf-8]
      description: The encoding of the key or value beside it. The default is `utf-8`, which responses omit.

    Error:
      type: object
      required: [error, code]
      properties: &error
        error: {type: string, description: A text for people. It may change.}
        code: {$ref: "#/components/schemas/ErrorCode"}
        request_id: {type: string, description: With a status of 500 or more.}
        modify_index: {$ref: "#/components/schemas/Index"}
        oldest_index: {$ref: "#/components/schemas/Index"}
        oldest_time: {type: string, format: date-time, description: "The start of the history, for a time before it."}
        newest_index: {$ref: "#/components/schemas/Index"}
        limit: {type: integer, format: int64, description: The limit that the request exceeds.}
        session: {type: string, description: The session that holds the key.}
        wait: {$ref: "#/components/schemas/Duration"}
        field: {type: string, description: The field of the request that caused the error.}
        removed: {type: boolean, description: "With `not_ready`, if the node was removed from its cluster."}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        op: {type: integer, description: "The position of the failed operation in its branch, from 0."}
        line: {type: integer, format: int64, description: The line of the failed record of an import.}
        offset: {type: integer, format: int64, description: The byte offset of that record.}
        kv: {type: integer, format: int64, description: The keys that were written before the error.}
        index: {type: integer, format: int64, description: The change that the request has left unfinished.}
        services: {type: integer, format: int64, description: The services that were imported before the error.}
        nodes: {type: integer, format: int64, description: The nodes that were imported before the error.}
        skipped: {type: integer, format: int64, description: The records that were skipped before the error.}
    ErrorCode:
      type: string
      description: |
        Later versions may add codes. Treat an unknown code by its status.

        | status | codes |
        |---|---|
        | 400 | bad_request, not_a_backup, backup_corrupt, backup_too_new, backup_too_old, backup_chain, backup_key |
        | 401 | unauthenticated |
        | 403 | forbidden, host_not_allowed |
        | 404 | not_found, key_not_found, service_not_found, check_not_found, session_not_found |
        | 404 | member_not_found, token_not_found, policy_not_found, login_rule_not_found |
        | 405 | method_not_allowed |
        | 409 | cas_conflict, exists, not_integer, overflow, lock_held, not_holder, lock_delay, limit_reached, registry_full |
        | 409 | wrong_cluster, member_exists, not_admitted, address_in_use, removed, last_voter, would_lose_quorum, not_voter, host_conflict |
        | 409 | acl_bootstrapped, policy_in_use, wrong_state, already_running, withheld |
        | 410 | service_expired, compacted, reset |
        | 413 | too_large |
        | 415 | unsupported_media_type |
        | 429 | overloaded |
        | 499 | client_gone |
        | 500 | internal, permission, file_error |
        | 503 | no_leader, not_ready, shutting_down, audit_failed, disk_full, transfer_failed, not_formed, issuer_unavailable |
        | 504 | outcome_unknown |

    # Keys
    Entry:
      type: object
      required: [key, value, create_index, modify_index, flags]
      properties: &entry
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        create_index: {$ref: "#/components/schemas/Index"}
        modify_index: {$ref: "#/components/schemas/Index"}
        flags: {$ref: "#/components/schemas/Flags"}
        lock_index: {$ref: "#/components/schemas/LockIndex"}
        session: {$ref: "#/components/schemas/Holder"}
        expires_in: {$ref: "#/components/schemas/Duration"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        last: {$ref: "#/components/schemas/Last"}
    ChangeTime:
      type: string
      format: date-time
      description: When a change was made, by the leader's clock. Only the index gives the order of changes.
    Author:
      type: string
      description: |
        The name of the token that made a change. A change without a token has none, or the name in the header
        `X-Konsul-Author` followed by ` (unverified)`. The cluster's own changes have
        `konsul/expiry`, `konsul/check` or `konsul/revocation`.
    ChangeKind: {type: string, description: "Known values: `created`, `updated`, `deleted`."}
    ChangeMessage:
      type: string
      description: >-
        Why keys were changed. The node keeps the first line that is not blank, for as long as the history has the change.
        The request fails with `bad_request` unless that line is at most 256 bytes of printable UTF-8.
    LockIndex:
      type: integer
      format: int64
      minimum: 1
      description: The fencing token of a key that is or was a lock. It grows from holder to holder.
    Holder: {type: string, description: The session that holds the key.}
    Log:
      type: object
      required: [changes, oldest_index]
      properties:
        changes: {type: array, items: {$ref: "#/components/schemas/LogEntry"}}
        parts: {type: array, items: {$ref: "#/components/schemas/Index"}, description: "With `change`, the indexes of its parts."}
        oldest_index: {$ref: "#/components/schemas/Index"}
        oldest_time: {$ref: "#/components/schemas/ChangeTime"}
        noise:
          type: array
          description: The authors and folders of the changes that a condensed page hides, the busiest first.
          items: {$ref: "#/components/schemas/NoiseSource"}
        incomplete:
          type: boolean
          description: The page reaches back to `oldest_index`. Up to there it may lack changes, above all those of busy keys.
        next: {type: string, description: The parameter `after` of the next page. The last page has none.}
        events:
          type: array
          description: The events among the page's indexes, newest first. `limit` does not count them.
          items: {$ref: "#/components/schemas/LogEvent"}
    LogEvent:
      type: object
      description: A restore, a recovery or a drop of the history.
      required: [index, kind]
      properties:
        index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        kind: {type: string, description: "Known values: `restore`, `recovery`, `history_drop`."}
        prefix: {type: string, description: The prefix of a drop. A drop of the whole history has none.}
    NoiseSource:
      type: object
      required: [folder]
      properties:
        author: {type: string}
        folder: {type: string}
        folder_encoding: {$ref: "#/components/schemas/Encoding"}
    Undoes:
      type: integer
      format: int64
      description: The index of the change that this one reverts.
    LogEntry:
      type: object
      required: [index, kind, key]
      properties:
        independent: {type: boolean, description: "Independent writes share this index, so its undo must name keys."}
        before_history: {type: boolean, description: "It is the key's last write before the history, and cannot be undone."}
        index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        message: {$ref: "#/components/schemas/ChangeMessage"}
        undoes: {$ref: "#/components/schemas/Undoes"}
        change: {type: integer, format: int64, description: "The large change of which `index` is a part, named by its first index."}
        unfinished: {type: boolean, description: "That change was interrupted, or is still being written."}
        omitted: {type: integer, description: The number of further keys of this change that a grouped list leaves out.}
        uncounted: {type: boolean, description: "A long search has ended among the parts of this change, so omitted may be too low."}
        kind: {$ref: "#/components/schemas/ChangeKind"}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
    Put:
      type: object
      description: |
        A field that the request also has as a parameter must have the same value.
        A request with the content type of JSON has at least one of `body`, `release` and `keep_value`.
      additionalProperties: false
      required: [value]
      properties:
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        cas: {$ref: "#/components/schemas/Index"}
        flags: {$ref: "#/components/schemas/Flags"}
        ttl: {$ref: "#/components/schemas/Duration"}
    KeyWritten:
      type: object
      required: [message, key, modify_index, create_index]
      properties: &keyWritten
        message: {type: string}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        modify_index: {$ref: "#/components/schemas/Index"}
        create_index: {$ref: "#/components/schemas/Index"}
        lock_index: {$ref: "#/components/schemas/LockIndex"}
        session: {$ref: "#/components/schemas/Holder"}
    Added:
      type: object
      required: [key, sum, value, modify_index, create_index]
      properties: &added
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        sum: {type: integer, format: int64}
        value: {type: string, description: "The sum as text, for languages that round large numbers."}
        modify_index: {$ref: "#/components/schemas/Index"}
        create_index: {$ref: "#/components/schemas/Index"}
        lock_index: {$ref: "#/components/schemas/LockIndex"}
        session: {$ref: "#/components/schemas/Holder"}
    KeyDeleted:
      type: object
      required: [message, key, deleted]
      properties: &keyDeleted
        message: {type: string}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        deleted: {type: boolean, description: Whether the key existed.}
    Page:
      type: object
      description: A page has `entries` if the request has `values`, and otherwise `keys`.
      required: [next]
      properties:
        keys: {type: array, items: {type: string}}
        keys_encoding: {$ref: "#/components/schemas/Encoding"}
        entries: {type: array, items: {$ref: "#/components/schemas/PageEntry"}}
        next: {type: string, nullable: true, description: The parameter `after` for the next page; null on the last.}
    PageEntry:
      type: object
      description: >-
        An entry, which always has `value`, `create_index`, `modify_index` and `flags`. With `separator` it can instead
        be a folder, which has only its key and `prefix`.
      required: [key]
      properties:
        <<: *entry
        prefix: {type: boolean, description: "True for a folder. Its key is the common prefix of keys, with the separator."}
    PrefixDeleted:
      type: object
      description: A deletion has `deleted` and `index`. A dry run has only `undoable`.
      properties:
        deleted: {$ref: "#/components/schemas/Count"}
        at_least: &atLeast
          type: boolean
          description: The deletion is complete, but the node could not count all its keys, so the number is a lower bound.
        index: {$ref: "#/components/schemas/Index"}
        undoable: {type: boolean, description: Whether the node's history would keep the keys.}
    RollbackResult:
      type: object
      description: Numbers of keys. The lists have the first ten skipped keys and conflicts.
      required: [from, to, restored, reverted, deleted, unchanged, skipped, conflicts, skipped_keys, conflict_keys, keys]
      properties:
        error: {type: string, description: With status 409.}
        code: {$ref: "#/components/schemas/ErrorCode"}
        from: {$ref: "#/components/schemas/Index"}
        to: {$ref: "#/components/schemas/Index"}
        first_index: {$ref: "#/components/schemas/Index"}
        last_index: {$ref: "#/components/schemas/Index"}
        indexes: {type: array, items: {$ref: "#/components/schemas/Index"}}
        restored: {$ref: "#/components/schemas/Count"}
        reverted: {$ref: "#/components/schemas/Count"}
        deleted: {$ref: "#/components/schemas/Count"}
        unchanged: {$ref: "#/components/schemas/Count"}
        skipped: {$ref: "#/components/schemas/Count"}
        conflicts: {$ref: "#/components/schemas/Count"}
        withheld: {$ref: "#/components/schemas/Count"}
        skipped_keys: {type: array, items: {$ref: "#/components/schemas/KeyName"}}
        conflict_keys: {type: array, items: {$ref: "#/components/schemas/KeyChange"}}
        keys: {$ref: "#/components/schemas/WrittenKeys"}
        unfinished: {type: boolean, description: "The undone change was interrupted, or is still being written."}
        incomplete: {type: boolean, description: "A partial undo has omitted keys that the token may not read, or that the history has lost."}
        repeated: {type: boolean, description: "An undo had nothing left to write, and describes the earlier attempt of the same author."}
        merge_at: {$ref: "#/components/schemas/Index"}
        merges:
          type: array
          description: The preview in the dry run of a merge. `after` has the merged value and flags.
          items: {$ref: "#/components/schemas/Difference"}
        unparsable: {$ref: "#/components/schemas/Count"}
    WrittenKeys:
      type: array
      description: The keys that are written, or would be. It has up to 100 for each author of the replaced writes.
      maxItems: 1000
      items: {$ref: "#/components/schemas/KeyChange"}
    KeyChange:
      type: object
      description: The fields from `index` on describe the change that the request replaces, or that it keeps in a conflict.
      required: [key, kind]
      properties:
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        kind: {$ref: "#/components/schemas/ChangeKind"}
        index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        message: {$ref: "#/components/schemas/ChangeMessage"}
        undoes: {$ref: "#/components/schemas/Index"}
        merged: {type: boolean, description: The undo keeps the later edits of this key.}
        not_merged: {type: string, description: The reason why the undo has refused to merge this conflict.}
    Difference:
      type: object
      description: A key that differs between two states. In a diff, `index`, `time` and `author` describe its last change.
      required: [key, kind]
      properties:
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        kind: {$ref: "#/components/schemas/ChangeKind"}
        index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        before: {$ref: "#/components/schemas/Entry"}
        after: {$ref: "#/components/schemas/Entry"}
    DiffPage:
      type: object
      required: [differences, from, to, next]
      properties:
        differences: {type: array, items: {$ref: "#/components/schemas/Difference"}}
        from: {$ref: "#/components/schemas/Index"}
        to: {$ref: "#/components/schemas/Index"}
        next: {type: string, nullable: true, description: The parameter `after` for the next page; null on the last.}
    ApplyItems:
      type: object
      additionalProperties: false
      required: [items]
      properties:
        items:
          type: object
          minProperties: 1
          maxProperties: 10000
          additionalProperties: {$ref: "#/components/schemas/BatchValue"}
        keys_encoding: {$ref: "#/components/schemas/Encoding"}
        flags:
          type: object
          description: The flags of items. The other items get 0. Without this field, the keys keep their flags.
          additionalProperties: {$ref: "#/components/schemas/Flags"}
        ttls:
          type: object
          description: The TTLs of the items that expire. An otherwise equal key keeps a TTL that is at least as long.
          additionalProperties: {$ref: "#/components/schemas/Duration"}
    ApplyResult:
      type: object
      description: Numbers of keys. The lists of names have the first ten. Only a dry run lists `differences`.
      required: [from, transactions, created, updated, deleted, unchanged, extra, skipped, conflicts, extra_keys, skipped_keys, conflict_keys, keys]
      properties:
        error: {type: string, description: With status 409.}
        code: {$ref: "#/components/schemas/ErrorCode"}
        differences: {type: array, items: {$ref: "#/components/schemas/Difference"}}
        from: {$ref: "#/components/schemas/Index"}
        first_index: {$ref: "#/components/schemas/Index"}
        last_index: {$ref: "#/components/schemas/Index"}
        indexes: {type: array, items: {$ref: "#/components/schemas/Index"}}
        transactions: {$ref: "#/components/schemas/Count"}
        created: {$ref: "#/components/schemas/Count"}
        updated: {$ref: "#/components/schemas/Count"}
        deleted: {$ref: "#/components/schemas/Count"}
        unchanged: {$ref: "#/components/schemas/Count"}
        extra: {$ref: "#/components/schemas/Count"}
        skipped: {$ref: "#/components/schemas/Count"}
        conflicts: {$ref: "#/components/schemas/Count"}
        withheld: {$ref: "#/components/schemas/Count"}
        history_excluded: {type: boolean, description: A copy writes keys that keep no history. It cannot be undone.}
        extra_keys: {type: array, items: {$ref: "#/components/schemas/KeyName"}}
        skipped_keys: {type: array, items: {$ref: "#/components/schemas/KeyName"}}
        conflict_keys: {type: array, items: {$ref: "#/components/schemas/KeyChange"}}
        keys: {$ref: "#/components/schemas/WrittenKeys"}
        author: {$ref: "#/components/schemas/Author"}
    KeyName:
      type: object
      required: [key]
      properties:
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}

    # Batches and transactions
    BatchValue:
      oneOf: [{type: string}, {$ref: "#/components/schemas/EncodedValue"}]
    EncodedValue:
      type: object
      additionalProperties: false
      required: [value]
      properties:
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
    BatchItems:
      type: object
      additionalProperties: false
      required: [items]
      properties:
        items:
          type: object
          minProperties: 1
          maxProperties: 1024
          additionalProperties: {$ref: "#/components/schemas/BatchValue"}
        keys_encoding: {$ref: "#/components/schemas/Encoding"}
    BatchKeys:
      type: object
      additionalProperties: false
      required: [keys]
      properties:
        keys: {type: array, minItems: 1, maxItems: 1024, items: {type: string}}
        keys_encoding: {$ref: "#/components/schemas/Encoding"}
    BatchWritten:
      type: object
      required: [message, count, modify_index]
      properties:
        message: {type: string}
        count: {$ref: "#/components/schemas/Count"}
        modify_index: {$ref: "#/components/schemas/Index"}
    BatchDeleted:
      type: object
      description: "`count` is the number of keys in the request, and `deleted` the number of keys that existed."
      required: [message, count, deleted]
      properties:
        message: {type: string}
        count: {$ref: "#/components/schemas/Count"}
        deleted: {$ref: "#/components/schemas/Count"}
    BatchFound:
      type: object
      required: [found, not_found, index]
      properties:
        found: {type: object, additionalProperties: {$ref: "#/components/schemas/FoundValue"}}
        not_found: {type: array, items: {type: string}}
        keys_encoding: {$ref: "#/components/schemas/Encoding"}
        index: {$ref: "#/components/schemas/Index"}
    FoundValue:
      type: object
      required: [value]
      properties:
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
    Bulk:
      type: object
      additionalProperties: false
      required: [ops]
      properties:
        ops: {type: array, minItems: 1, maxItems: 1024, items: {$ref: "#/components/schemas/BulkOperation"}}
        idempotency_key:
          type: string
          minLength: 1
          maxLength: 256
          description: Covers the writes that have no key of their own. A retry must have exactly the same body.
    BulkOperation:
      type: object
      description: |
        `set` takes `value`, `encoding`, `flags` and `ttl`. `add` requires `delta` and takes `ttl`. These and
        `delete` take `cas`. `txn` requires `txn`, which must not contain a `get`; all others require `key`. All writes
        take `idempotency_key`.
      additionalProperties: false
      required: [op]
      properties:
        op: {type: string, enum: [get, set, delete, add, txn]}
        txn: {$ref: "#/components/schemas/Txn"}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        cas: {$ref: "#/components/schemas/Index"}
        flags: {$ref: "#/components/schemas/Flags"}
        ttl: {$ref: "#/components/schemas/Duration"}
        delta: {type: integer, format: int64}
        idempotency_key: {type: string, minLength: 1, maxLength: 256}
    BulkResults:
      type: object
      required: [results]
      properties:
        results: {type: array, items: {$ref: "#/components/schemas/BulkResult"}}
    BulkResult:
      type: object
      description: The response that the operation gets on its own route.
      required: [status, body]
      properties:
        status: {type: integer}
        index: {$ref: "#/components/schemas/Index"}
        retry_after: {type: integer, description: Seconds after which the operation may be sent again.}
        body: {$ref: "#/components/schemas/BulkBody"}
    Txn:
      type: object
      description: |
        If all comparisons hold, `then` is applied, otherwise `else`. Both have at most 1,024 operations in all.
        A transaction has items in at least one of `compare`, `then` and `else`.
      additionalProperties: false
      properties:
        compare: {type: array, maxItems: 1024, items: {$ref: "#/components/schemas/Comparison"}}
        then: {type: array, maxItems: 1024, items: {$ref: "#/components/schemas/Operation"}}
        else: {type: array, maxItems: 1024, items: {$ref: "#/components/schemas/Operation"}}
        message: {$ref: "#/components/schemas/ChangeMessage"}
    Comparison:
      type: object
      additionalProperties: false
      required: [key, target, op, value]
      properties:
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        target:
          type: string
          description: >-
            `lock_index` is the fencing token of the key's holder, and 0 without a holder.
            Compare it with `=` to guard writes under a lock. `session` is the id of the holder, or empty.
            `exists` and `session` take only `=` and `!=`.
          enum: [value, modify_index, create_index, exists, session, lock_index]
        op: {type: string, enum: ["=", "!=", "<", ">"], x-enum-varnames: [Equal, NotEqual, Less, Greater]}
        value:
          description: A string for the targets `value` and `session`, a boolean for `exists`, and otherwise an index.
          oneOf: [{type: string}, {type: boolean}, {$ref: "#/components/schemas/Index"}]
        encoding: {$ref: "#/components/schemas/Encoding"}
    OperationKind: {type: string, enum: [set, get, add, delete, delete_prefix, acquire, release]}
    Operation:
      type: object
      description: |
        `set` and `acquire` take `value`, `encoding`, `flags` and `ttl`. `acquire` and `release` take `session`. All
        writes of one key take `cas`. `add` requires `delta` and takes `ttl`.
      additionalProperties: false
      required: [op, key]
      properties:
        op: {$ref: "#/components/schemas/OperationKind"}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        cas: {$ref: "#/components/schemas/Index"}
        flags: {$ref: "#/components/schemas/Flags"}
        ttl: {$ref: "#/components/schemas/Duration"}
        delta: {type: integer, format: int64}
        session: {type: string}
    TxnResult:
      type: object
      required: [succeeded, index, results]
      properties: &txnResult
        succeeded: {type: boolean, description: Whether all comparisons held.}
        failed_compare: {type: integer, minimum: 0, description: "The first comparison that did not hold, from 0."}
        index: {$ref: "#/components/schemas/Index"}
        results: {type: array, items: {$ref: "#/components/schemas/OperationResult"}}
    OperationResult:
      type: object
      description: >-
        A `get` has `found` and the entry, a `delete` has `deleted`, and a `delete_prefix` has the `count` of its keys.
        Other writes have the indexes. An `add` also has the new value, in `sum` and `value`.
      required: [op, key]
      properties:
        op: {$ref: "#/components/schemas/OperationKind"}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        found: {type: boolean}
        sum: {type: integer, format: int64}
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        create_index: {$ref: "#/components/schemas/Index"}
        modify_index: {$ref: "#/components/schemas/Index"}
        flags: {$ref: "#/components/schemas/Flags"}
        lock_index: {$ref: "#/components/schemas/LockIndex"}
        session: {$ref: "#/components/schemas/Holder"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        deleted: {type: boolean, description: Whether the key of a `delete` existed.}
        count: {$ref: "#/components/schemas/Count"}
        at_least: *atLeast
    BulkBody:
      type: object
      description: >-
        An `Error` if the status is 400 or more. Otherwise an `Entry`, `KeyWritten`, `KeyDeleted`, `Added` or
        `TxnResult`, for `get`, `set`, `delete`, `add` or `txn`.
      properties:
        <<: [*entry, *keyWritten, *keyDeleted, *added, *txnResult, *error]

    # Events
    PutEvent:
      oneOf: [{$ref: "#/components/schemas/Entry"}, {$ref: "#/components/schemas/Instance"}]
    Last: {type: boolean, description: "Only in a watch: true in the last event of an index, and omitted in the others."}
    ResetEvent:
      type: object
      description: A new state begins, and replaces all keys that the client has.
      required: [index, cluster, partial]
      properties:
        index: {$ref: "#/components/schemas/Index"}
        cluster: {type: string, description: The id of the cluster.}
        partial: {type: boolean, description: The token may not read every possible key with the prefix.}
    SyncedEvent:
      type: object
      description: The state is complete.
      required: [index, last]
      properties:
        index: {$ref: "#/components/schemas/Index"}
        last: {$ref: "#/components/schemas/Last"}
    AliveEvent: {type: object, description: The stream works. It replaces the comment in a watch with `state`.}
    PermissionsEvent:
      type: object
      description: The caller's permissions have changed, so a list may now return other keys.
      required: [permissions]
      properties:
        permissions: {type: string, description: The new value of `X-Konsul-Permissions`.}
    DeleteEvent:
      type: object
      description: The deletion of a key has `key`, `time` and `author`. That of an instance has `name` and `id`.
      required: [index, modify_index]
      properties:
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        name: {type: string}
        id: {type: string}
        index: {$ref: "#/components/schemas/Index"}
        modify_index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        last: {$ref: "#/components/schemas/Last"}
        prev:
          description: With `prev`, the state before the deletion; null if the history no longer has it.
          nullable: true
          oneOf: [{$ref: "#/components/schemas/Entry"}, {$ref: "#/components/schemas/Instance"}]

    # Services and checks
    Port: {type: integer, minimum: 0, maximum: 65535}
    Tags: {type: array, maxItems: 1024, items: {type: string}}
    Meta: {type: object, maxProperties: 64, additionalProperties: {type: string}}
    Registration:
      type: object
      description: The default `id` is the service's name. An instance with a `ttl` expires without heartbeats.
      additionalProperties: false
      required: [address, port]
      properties: &registration
        id: {$ref: "#/components/schemas/Id"}
        address: {type: string, description: An IP address or a host name.}
        port: {$ref: "#/components/schemas/Port"}
        tags: {$ref: "#/components/schemas/Tags"}
        meta: {$ref: "#/components/schemas/Meta"}
        ttl: {$ref: "#/components/schemas/Duration"}
        checks: {type: array, maxItems: 16, items: {$ref: "#/components/schemas/CheckDefinition"}}
    Instance:
      type: object
      required: [id, address, port, tags, meta, create_index, modify_index, node, healthy, checks]
      properties:
        <<: &instance
          name: {type: string, description: The service. It is omitted in `instances`.}
          id: {type: string}
          address: {type: string}
          port: {$ref: "#/components/schemas/Port"}
          tags: {$ref: "#/components/schemas/Tags"}
          meta: {$ref: "#/components/schemas/Meta"}
          ttl: {$ref: "#/components/schemas/Duration"}
          expires_in: {$ref: "#/components/schemas/Duration"}
          create_index: {$ref: "#/components/schemas/Index"}
          modify_index: {$ref: "#/components/schemas/Index"}
          node: {type: string, description: "The node of the instance: konsul-cluster for a native registration."}
          data: {type: string, description: Opaque data from an import.}
          data_encoding: {$ref: "#/components/schemas/Encoding"}
          healthy: {type: boolean, description: "Whether no check is critical. For an instance of /v1, its node also counts."}
        checks: {type: array, items: {$ref: "#/components/schemas/Check"}}
        last: {$ref: "#/components/schemas/Last"}
    Service:
      type: object
      description: The fields beside `name` and `instances` repeat the first instance, if there is one.
      required: [name, instances]
      properties:
        <<: *instance
        instances: {type: array, items: {$ref: "#/components/schemas/Instance"}}
    ServiceList:
      type: object
      description: A list has `details` if the request has `detail`, and otherwise `services`.
      properties:
        services: {type: array, items: {type: string}, description: The names.}
        details: {type: array, items: {$ref: "#/components/schemas/Service"}}
    Registered:
      type: object
      required: [message, name, id, modify_index]
      properties:
        message: {type: string}
        name: {type: string}
        id: {type: string}
        modify_index: {$ref: "#/components/schemas/Index"}
    Deregistered:
      type: object
      required: [message, name, deleted, modify_index]
      properties:
        message: {type: string}
        name: {type: string}
        id: {type: string}
        deleted: {$ref: "#/components/schemas/Count"}
        modify_index: {$ref: "#/components/schemas/Index"}
    HeartbeatResult:
      type: object
      required: [message, name, id]
      properties:
        message: {type: string}
        name: {type: string}
        id: {type: string}
        expires_in: {$ref: "#/components/schemas/Duration"}
        restore_index: {$ref: "#/components/schemas/Index"}
    CheckStatus: {type: string, enum: [passing, warning, critical], description: A warning counts as healthy.}
    CheckDefinition:
      type: object
      description: |
        A check has exactly one of `ttl`, `http`, `tcp`, `grpc` and `passive`, and the default `id` is the name of that field.
        `status` is the first status, by default `critical`. The default `interval` is 10s, the default `timeout` 5s.

        `interval`, `timeout`, `passing_after` and `critical_after` need `http`, `tcp` or `grpc`.
        `tls` needs `tcp` or `grpc`. `tls_server_name` and `tls_skip_verify` need `tls` or `http`.
      additionalProperties: false
      properties: &checkDefinition
        id: {$ref: "#/components/schemas/Id"}
        name: {type: string}
        status: {$ref: "#/components/schemas/CheckStatus"}
        ttl: {$ref: "#/components/schemas/Duration"}
        http: {type: string, description: "A URL. 2xx is passing, 429 is warning, and all else is critical."}
        tcp: {type: string, description: "A `host:port` that must accept a connection."}
        grpc: {type: string, description: "`host:port` or `host:port/service` of a gRPC health service. Only SERVING is passing."}
        tls: {type: boolean, description: A `tcp` or `grpc` check uses TLS.}
        tls_server_name: {type: string, description: "The name that the certificate must have, by default the target's host."}
        tls_skip_verify: {type: boolean, description: Any certificate is accepted.}
        passive: {type: boolean, description: The check keeps the status that was reported last.}
        interval: {$ref: "#/components/schemas/Duration"}
        timeout: {$ref: "#/components/schemas/Duration"}
        passing_after: {type: integer, minimum: 0, maximum: 100, description: The successes in a row that pass the check.}
        critical_after: {type: integer, minimum: 0, maximum: 100, description: The failures in a row that fail the check.}
    Check:
      type: object
      description: A check with its state. Credentials in a URL are shown as `xxxxx`.
      required: [id, name, kind, status, output, create_index, modify_index]
      properties:
        <<: *checkDefinition
        kind: {type: string, description: "Known values: `ttl`, `http`, `tcp`, `grpc`, `passive`."}
        output: {type: string}
        create_index: {$ref: "#/components/schemas/Index"}
        modify_index: {$ref: "#/components/schemas/Index"}
        service: {type: string, description: Only in a list of checks.}
        instance: {type: string, description: Only in a list of checks.}
        node: {type: string, description: Only in a list of checks.}
    CheckList:
      type: object
      required: [checks]
      properties:
        checks: {type: array, items: {$ref: "#/components/schemas/Check"}}
    CheckReport:
      type: object
      additionalProperties: false
      required: [status]
      properties:
        status: {$ref: "#/components/schemas/CheckStatus"}
        output: {type: string, description: The first 4 KiB are kept.}
    CheckUpdated:
      type: object
      description: The check of an instance has `name` and `id`. That of a node has `node`.
      required: [message, check, status]
      properties:
        message: {type: string}
        name: {type: string}
        id: {type: string}
        node: {type: string}
        check: {type: string}
        status: {$ref: "#/components/schemas/CheckStatus"}
    NodeCheckChanged:
      type: object
      required: [message, node, id, modify_index]
      properties:
        message: {type: string}
        node: {type: string}
        id: {type: string}
        modify_index: {$ref: "#/components/schemas/Index"}

    # Sessions
    Behavior: {type: string, enum: [release, delete], description: The effect of a session's end on its keys.}
    NewSession:
      type: object
      description: |
        Without `ttl` a session lives until it is destroyed. The default `behavior` is `release`. After a session is
        lost, its keys cannot be acquired for `lock_delay`, by default 15s.
      additionalProperties: false
      properties:
        name: {type: string}
        ttl: {$ref: "#/components/schemas/Duration"}
        behavior: {$ref: "#/components/schemas/Behavior"}
        lock_delay: {$ref: "#/components/schemas/Duration"}
    Session:
      type: object
      required: [id, name, node, ttl, behavior, lock_delay, held, create_index, modify_index]
      properties:
        id: {type: string}
        owner: {type: string, description: The name of the token that created the session.}
        name: {type: string}
        node: {type: string}
        ttl: {$ref: "#/components/schemas/Duration"}
        expires_in: {$ref: "#/components/schemas/Duration"}
        behavior: {$ref: "#/components/schemas/Behavior"}
        lock_delay: {$ref: "#/components/schemas/Duration"}
        held: {type: integer, description: The number of keys that the session holds.}
        create_index: {$ref: "#/components/schemas/Index"}
        modify_index: {$ref: "#/components/schemas/Index"}
    SessionList:
      type: object
      required: [sessions]
      properties:
        sessions: {type: array, items: {$ref: "#/components/schemas/Session"}}
    SessionCreated:
      type: object
      required: [id, ttl, modify_index]
      properties:
        id: {type: string}
        ttl: {$ref: "#/components/schemas/Duration"}
        modify_index: {$ref: "#/components/schemas/Index"}
    SessionRenewed:
      type: object
      required: [message, id]
      properties:
        message: {type: string}
        id: {type: string}
        expires_in: {$ref: "#/components/schemas/Duration"}
    LockDelaysEnded:
      type: object
      required: [ended, index]
      properties:
        ended: {type: integer, description: The number of keys that had a lock delay.}
        index: {$ref: "#/components/schemas/Index"}
    SessionDestroyed:
      type: object
      required: [message, id, modify_index]
      properties:
        message: {type: string}
        id: {type: string}
        modify_index: {$ref: "#/components/schemas/Index"}

    # Backups
    BackupRequest:
      type: object
      description: With `since` the backup is an increment with the changes after that index.
      additionalProperties: false
      properties:
        path: {type: string, description: A name inside the backup directory. The default has the time and the index.}
        since: {$ref: "#/components/schemas/Index"}
        overwrite: {type: boolean, description: Replace an existing file.}
        stale: {type: boolean, description: "Save this node's state, also without a leader."}
    BackupHeader:
      type: object
      description: Only an increment has `since`.
      required: [index, cluster_id, created_at, keys, services]
      properties: &backupHeader
        index: {$ref: "#/components/schemas/Index"}
        since: {$ref: "#/components/schemas/Index"}
        cluster_id: {type: string}
        created_at: {type: string, format: date-time}
        keys: {$ref: "#/components/schemas/Count"}
        services: {$ref: "#/components/schemas/Count"}
    BackupFile:
      type: object
      description: "A file in the backup directory or, with `replaced_by`, a state that a restore has replaced."
      required: [path, size_bytes, index, cluster_id, created_at, keys, services]
      properties:
        <<: *backupHeader
        path: {type: string}
        size_bytes: {type: integer, format: int64, description: It is 0 while a replaced state is being saved.}
        replaced_by: {$ref: "#/components/schemas/Index"}
        expires_at: {type: string, format: date-time, description: When a replaced state is removed at the latest.}
    BackupSaved:
      type: object
      required: [message, path, size_bytes, duration_ms, sha256, index, cluster_id, created_at, keys, services]
      properties:
        <<: *backupHeader
        message: {type: string}
        path: {type: string}
        size_bytes: {type: integer, format: int64}
        duration_ms: {type: integer, format: int64}
        sha256: {type: string}
    BackupList:
      type: object
      required: [node, backups]
      properties:
        node: {type: string}
        backups: {type: array, items: {$ref: "#/components/schemas/BackupFile"}}
        unreadable: {type: array, items: {$ref: "#/components/schemas/UnreadableFile"}}
        destination: {$ref: "#/components/schemas/BackupDestination"}
    UnreadableFile:
      type: object
      required: [path, error]
      properties:
        path: {type: string}
        error: {type: string}
    BackupDestination:
      type: object
      description: The store of the scheduled backups.
      required: [location, ranges]
      properties:
        location: {type: string}
        ranges: {type: array, nullable: true, items: {$ref: "#/components/schemas/BackupRange"}}
        error: {type: string, description: The reason why the listing or the node's backups fail.}
    BackupRange:
      type: object
      description: A full backup and its increments.
      required: [cluster_id, from, to, from_index, to_index, increments, size_bytes]
      properties:
        cluster_id: {type: string}
        timeline: {type: string, description: "Tells copies of the cluster apart, if several have saved backups."}
        from: {type: string, format: date-time}
        to: {type: string, format: date-time}
        from_index: {$ref: "#/components/schemas/Index"}
        to_index: {$ref: "#/components/schemas/Index"}
        increments: {type: integer}
        size_bytes: {type: integer, format: int64}
        broken: {type: boolean, description: The increments follow a missing file.}
    BackupPaths:
      description: One full backup or replaced state, or a full backup and its increments in order.
      oneOf: [{type: string}, {type: array, minItems: 1, maxItems: 1000, items: {type: string}}]
    RestoreRequest:
      type: object
      additionalProperties: false
      required: [path]
      properties:
        path: {$ref: "#/components/schemas/BackupPaths"}
        with_acl: {type: boolean, description: "Also replace tokens, policies and login rules. This needs `acl: write`."}
        dry_run: {type: boolean, description: "Verify and describe the backup, and change nothing."}
    RestoreProgress:
      type: object
      required: [phase]
      properties:
        phase: {type: string, description: "Known values: `none`, `replicating`, `preparing`, `verifying`, `building`, `finishing`."}
        done_bytes: {type: integer, format: int64, description: "The part of the backup that this phase has processed, rounded up to 512 KiB."}
        total_bytes: {type: integer, format: int64, description: "The size of the backup, rounded up to 512 KiB."}
    RestoreResult:
      type: object
      description: "To take the restore back, restore the path of `replaced` with the same `with_acl`."
      required: [message, duration_ms, index, backup, acl]
      properties:
        message: {type: string}
        path: {$ref: "#/components/schemas/BackupPaths"}
        duration_ms: {type: integer, format: int64}
        index: {$ref: "#/components/schemas/Index"}
        dry_run: {type: boolean, description: "Nothing was restored, and `index` is 0."}
        backup: {$ref: "#/components/schemas/BackupHeader"}
        acl: {$ref: "#/components/schemas/RestoredAcl"}
        replaced: {$ref: "#/components/schemas/BackupFile"}
    RestoredAcl:
      type: object
      description: The numbers of tokens and policies in the backup, and whether they were restored.
      required: [tokens, policies, restored]
      properties:
        tokens: {$ref: "#/components/schemas/Count"}
        policies: {$ref: "#/components/schemas/Count"}
        restored: {type: boolean}

    # Export and import
    Export:
      type: object
      description: "`kv_base64` has the keys that are not UTF-8, in base64. `nodes` must precede `services`."
      properties:
        kv: {type: object, additionalProperties: {$ref: "#/components/schemas/ExportedValue"}}
        kv_base64: {type: object, additionalProperties: {$ref: "#/components/schemas/ExportedValue"}}
        nodes: {type: object, additionalProperties: {$ref: "#/components/schemas/ExportedNode"}}
        services: {type: object, additionalProperties: {$ref: "#/components/schemas/ExportedService"}}
    ExportedValue:
      oneOf: [{type: string}, {$ref: "#/components/schemas/ExportedEntry"}]
    ExportedEntry:
      type: object
      required: [value]
      properties:
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        flags: {$ref: "#/components/schemas/Flags"}
        ttl: {$ref: "#/components/schemas/Duration"}
    ExportedCheck:
      type: object
      description: Without the permission to register the check, an export omits `headers`, `body` and `extra`.
      properties:
        <<: *checkDefinition
        output: {type: string, description: Only for a passive check.}
        node_scoped: {type: boolean, description: "The id identifies the check on its node, as in /v1."}
        notes: {type: string}
        deregister_after: {$ref: "#/components/schemas/Duration"}
        method: {type: string}
        headers: {type: object, additionalProperties: {type: array, items: {type: string}}}
        body: {type: string}
        warning_after: {type: integer, minimum: 0, description: The failures in a row that give a passing check a warning.}
        disable_redirects: {type: boolean}
        confined: {type: boolean, description: "A token without `checks: write` has registered the check."}
        extra: {type: string, description: JSON that Konsul only stores and returns.}
    ExportedNode:
      type: object
      description: A node of /v1/catalog/register, or a member that has checks.
      properties:
        member: {type: boolean}
        address: {type: string}
        uuid: {type: string}
        addresses: {$ref: "#/components/schemas/Meta"}
        meta: {$ref: "#/components/schemas/Meta"}
        checks: {type: array, items: {$ref: "#/components/schemas/ExportedCheck"}}
    ExportedInstance:
      type: object
      properties: &exportedInstance
        <<: *registration
        data: {type: string, description: Opaque data. An instance without it needs `address` and `port`.}
        data_encoding: {$ref: "#/components/schemas/Encoding"}
        checks: {type: array, maxItems: 16, items: {$ref: "#/components/schemas/ExportedCheck"}}
        node: {type: string, description: The name of the node. The default is the shared node konsul-cluster.}
        depends_on_node: {type: boolean, description: The health of the node counts for the instance.}
        inherits_address: {type: boolean, description: The instance has the address of its node.}
        local_id: {type: string, description: "The id on the node, if it differs from `id`."}
        weights:
          type: object
          properties: {passing: {type: integer, minimum: 0}, warning: {type: integer, minimum: 0}}
        extra: {type: string, description: JSON with further fields of a registration through /v1.}
    ExportedService:
      type: object
      description: A service is one instance, or it has `instances`. The other fields then repeat the first instance.
      properties:
        <<: *exportedInstance
        name: {type: string}
        instances: {type: array, items: {$ref: "#/components/schemas/ExportedInstance"}}
    Imported:
      type: object
      required: [message, kv, services, skipped, created, updated, unchanged, from]
      properties:
        message: {type: string}
        kv: {$ref: "#/components/schemas/Count"}
        services: {$ref: "#/components/schemas/Count"}
        skipped: {$ref: "#/components/schemas/Count"}
        nodes: {$ref: "#/components/schemas/Count"}
        updated_services: {$ref: "#/components/schemas/Count"}
        created: {$ref: "#/components/schemas/Count"}
        updated: {$ref: "#/components/schemas/Count"}
        unchanged: {$ref: "#/components/schemas/Count"}
        conflicts: {$ref: "#/components/schemas/Count"}
        withheld: {$ref: "#/components/schemas/Count"}
        from: {$ref: "#/components/schemas/Index"}
        first_index: {$ref: "#/components/schemas/Index"}
        last_index: {$ref: "#/components/schemas/Index"}
        indexes: {type: array, items: {$ref: "#/components/schemas/Index"}}
        updated_keys: {type: array, items: {$ref: "#/components/schemas/KeyChange"}}
        conflict_keys: {type: array, items: {$ref: "#/components/schemas/KeyChange"}}

    # Cluster
    Term: {type: integer, format: int64, minimum: 0, description: A term of Raft.}
    NodeState: {type: string, description: "Known values: `leader`, `follower`, `candidate`, `shutdown`, `removed`, `diverged`."}
    RaftAddress: {type: string, description: "The `host:port` for traffic between nodes."}
    ApiAddress: {type: string, description: "`host:port`, or `https://host:port` if the API uses HTTPS."}
    Incarnation: {type: string, description: The id of a node's data directory.}
    FailureTolerance: {type: integer, description: The number of further voters that may fail.}
    ClusterStatus:
      type: object
      required: [
        cluster_id, node_id, state, leader_id, leader_addr, term, commit_index, applied_index, peers, failure_tolerance,
        last_log_term, last_log_index, address, api_address, incarnation, has_state, bootstrap_expect, tls, version,
        format, newest_format]
      properties:
        cluster_id: {type: string}
        node_id: {type: string}
        state: {$ref: "#/components/schemas/NodeState"}
        leader_id: {type: string, description: Empty if no leader is known.}
        leader_addr: {$ref: "#/components/schemas/RaftAddress"}
        term: {$ref: "#/components/schemas/Term"}
        commit_index: {$ref: "#/components/schemas/Index"}
        applied_index: {$ref: "#/components/schemas/Index"}
        peers: {type: array, items: {$ref: "#/components/schemas/Peer"}}
        failure_tolerance: {$ref: "#/components/schemas/FailureTolerance"}
        last_log_term: {$ref: "#/components/schemas/Term"}
        last_log_index: {$ref: "#/components/schemas/Index"}
        address: {$ref: "#/components/schemas/RaftAddress"}
        api_address: {$ref: "#/components/schemas/ApiAddress"}
        incarnation: {$ref: "#/components/schemas/Incarnation"}
        has_state: {type: boolean, description: "Whether the node has a term, a log or a snapshot."}
        bootstrap_expect: {type: integer}
        tls: {type: boolean, description: Whether the nodes use TLS between each other.}
        version: {type: string}
        format: {type: integer, description: The format of the cluster's log.}
        newest_format: {type: integer, description: The newest format that this node reads.}
        backup: {$ref: "#/components/schemas/BackupStatus"}
    BackupStatus:
      type: object
      description: The state of the scheduled backups. It is absent if no member that responds has a schedule.
      properties:
        node: {type: string, description: The id of the node that should save them.}
        recovery_point: {type: string, format: date-time, description: The destination has all writes up to this time.}
        timeline: {type: string, description: "The timeline of the backups, unless it is the first one."}
        error: {type: string, description: "Why backups fail, are late, or have no node that saves them."}
    Peer:
      type: object
      required: [
        id, address, api_address, voter, leader, last_contact_ms, applied_index, healthy, behind, version, format, diverged,
        last_log_term, last_log_index, disk_full, history_seconds, history_quiet_seconds, history_shortened,
        history_fetching, clock_offset_ms, stalled, unreachable]
      properties:
        id: {type: string}
        name: {type: string, description: The name in the registry. It is missing while it is unknown.}
        address: {$ref: "#/components/schemas/RaftAddress"}
        api_address: {$ref: "#/components/schemas/ApiAddress"}
        voter: {type: boolean}
        leader: {type: boolean}
        last_contact_ms:
          type: integer
          format: int64
          description: The time since the member's last contact with the leader; -1 if it does not respond.
        applied_index: {$ref: "#/components/schemas/Index"}
        healthy: {type: boolean}
        behind: {type: boolean, description: "The member lacks committed entries and has not kept up with the leader for 5 s."}
        stalled: {type: boolean, description: "The member stores no entries, because its disk hangs or fails."}
        version: {type: string}
        format: {type: integer, description: The newest log format that the member reads.}
        diverged: {type: boolean}
        last_log_term: {$ref: "#/components/schemas/Term"}
        last_log_index: {$ref: "#/components/schemas/Index"}
        disk_full: {type: boolean}
        disk_free_bytes: {type: integer, format: int64, description: Missing if the member does not measure it.}
        disk_wanted_bytes: {type: integer, format: int64, description: The free space that the member should have for its next snapshot. It warns below that.}
        history_seconds: {type: integer, format: int64, description: How far back the member has all changes of keys.}
        history_quiet_seconds: {type: integer, format: int64, description: How far back it has the changes of rarely written keys.}
        history_shortened: {type: boolean, description: It has lost quiet changes that are younger than the retention.}
        history_fetching: {type: boolean, description: The member is copying older changes from the others.}
        clock_offset_ms: {type: integer, format: int64, description: How far the member's clock is ahead of this node's.}
        unreachable: {type: boolean, description: The member did not respond within a second.}
    PeerList:
      type: object
      required: [peers]
      properties:
        peers: {type: array, items: {$ref: "#/components/schemas/Peer"}}
    Leader:
      type: object
      required: [leader_id, leader_addr, api_address]
      properties:
        leader_id: {type: string}
        leader_addr: {$ref: "#/components/schemas/RaftAddress"}
        api_address: {$ref: "#/components/schemas/ApiAddress"}
    Digest:
      type: object
      required: [index, digest, records]
      properties:
        index: {$ref: "#/components/schemas/Index"}
        digest: {type: string, description: A SHA-256 in hexadecimal.}
        records: {$ref: "#/components/schemas/Count"}
    JoinRequest:
      oneOf: [{$ref: "#/components/schemas/JoinTargets"}, {$ref: "#/components/schemas/NewMember"}]
    JoinTargets:
      type: object
      description: Makes this node join the cluster at one of these addresses.
      additionalProperties: false
      required: [join]
      properties:
        join: {type: array, minItems: 1, items: {$ref: "#/components/schemas/ApiAddress"}}
    NewMember:
      type: object
      description: Adds another node to this cluster, or changes its Raft address or its vote. `api_address` has an effect only
        with `incarnation`, which nodes without TLS send for themselves. A node that requires TLS of other nodes refuses `incarnation`.
      additionalProperties: false
      required: [node_id, address]
      properties:
        node_id: {$ref: "#/components/schemas/Name"}
        address: {$ref: "#/components/schemas/RaftAddress"}
        api_address: {$ref: "#/components/schemas/ApiAddress"}
        cluster_id: {type: string, description: The cluster whose data the node has.}
        voter: {type: boolean, default: true}
        rejoin: {type: boolean, description: Only nodes send it.}
        incarnation: {$ref: "#/components/schemas/Incarnation"}
        format: {type: integer, description: The newest log format that the node reads. Only nodes send it.}
        protection: {$ref: "#/components/schemas/Protection"}
    Protection:
      type: object
      description: How a node protects the data. Only nodes send it. A new node that lacks a protection of a member gets 400.
      properties:
        tokens: {type: boolean}
        encryption: {type: boolean}
        audit: {type: boolean}
        history_exclude: {type: array, items: {type: string}}
    Joined:
      type: object
      required: [message, cluster_id, node_id, leader_id, voter]
      properties:
        message: {type: string}
        cluster_id: {type: string}
        node_id: {type: string}
        leader_id: {type: string}
        voter: {type: boolean}
        removed: {type: boolean, description: Only in the response to `rejoin`.}
        skipped: {type: string, description: Only in the response to `rejoin`.}
    MemberRemoved:
      type: object
      required: [message, node_id]
      properties:
        message: {type: string}
        node_id: {type: string}
    TransferRequest:
      type: object
      additionalProperties: false
      properties:
        to: {type: string, description: The id of the new leader. The default is the voter with the longest log.}
    Transferred:
      type: object
      required: [message, leader_id]
      properties:
        message: {type: string}
        leader_id: {type: string}
    SnapshotTaken:
      type: object
      required: [message, index, duration_ms]
      properties:
        message: {type: string}
        index: {$ref: "#/components/schemas/Index"}
        duration_ms: {type: integer, format: int64}
    BootstrapRequest:
      type: object
      additionalProperties: false
      required: [phase, from, expect, ballot]
      properties:
        phase: {type: string, enum: [prepare, accept, decide]}
        from: {type: string}
        expect: {type: integer}
        ballot: {$ref: "#/components/schemas/Ballot"}
        value: {$ref: "#/components/schemas/FirstMembers"}
        protection: {$ref: "#/components/schemas/Protection"}
    BootstrapVote:
      type: object
      required: [node_id, incarnation, api_address, ok, has_state, promised, accepted, decided]
      properties:
        node_id: {type: string}
        incarnation: {$ref: "#/components/schemas/Incarnation"}
        api_address: {type: string}
        ok: {type: boolean}
        reason: {type: string}
        has_state: {type: boolean}
        promised: {$ref: "#/components/schemas/Ballot"}
        accepted: {$ref: "#/components/schemas/Ballot"}
        value: {$ref: "#/components/schemas/FirstMembers"}
        decided: {type: boolean}
        protection: {$ref: "#/components/schemas/Protection"}
    Ballot:
      type: object
      required: [round, node]
      properties:
        round: {$ref: "#/components/schemas/Count"}
        node: {type: string}
    FirstMembers:
      type: object
      required: [cluster_id, members]
      properties:
        cluster_id: {type: string}
        members: {type: array, items: {$ref: "#/components/schemas/FirstMember"}}
        format: {type: integer, description: The format with which the log begins.}
    FirstMember:
      type: object
      required: [id, address, api_address]
      properties:
        id: {type: string}
        address: {$ref: "#/components/schemas/RaftAddress"}
        api_address: {$ref: "#/components/schemas/ApiAddress"}
        incarnation: {$ref: "#/components/schemas/Incarnation"}

    # Tokens and policies
    Level: {type: string, enum: [deny, list, read, write], description: Each level includes the previous ones.}
    Rules:
      type: object
      description: |
        A name that is empty, ends in `/` or follows `prefix:` is a prefix. Any other name, and any name after `key:`, is exact. The most
        specific rule decides. Without a rule, access is denied. There are no wildcards: a name with `*` or `?` needs `key:`.
      properties:
        keys: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        services: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        events: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        agents: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        nodes: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        hosts: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        sessions: {$ref: "#/components/schemas/Level"}
        node_sessions: {type: object, additionalProperties: {$ref: "#/components/schemas/Level"}}
        checks: {$ref: "#/components/schemas/Level"}
        cluster: {$ref: "#/components/schemas/Level"}
        data: {$ref: "#/components/schemas/Level"}
        acl: {$ref: "#/components/schemas/Level"}
    Access:
      type: object
      required: [enabled, rules]
      properties:
        enabled: {type: boolean, description: Whether the node requires tokens.}
        token: {type: string, description: The id of the request's token.}
        name: {type: string, description: The name of that token.}
        expires_in: {$ref: "#/components/schemas/Duration"}
        rules: {type: array, items: {$ref: "#/components/schemas/Rules"}}
    HostRenewal:
      type: object
      additionalProperties: false
      required: [id, address]
      properties:
        id: {type: string, description: The UUID of the host's node.}
        address: {type: string}
        meta: {type: object, additionalProperties: {type: string}}
        remove_after: {type: string, description: How long the host stays in the registry without a lease.}
        version: {type: integer, format: int64, description: That of the last response. Only a renewal without it registers a host.}
        revive: {type: boolean, description: Renew a lease that has expired.}
    HostLeave:
      type: object
      additionalProperties: false
      required: [id, address]
      properties:
        id: {type: string, description: The UUID of the host's node.}
        address: {type: string}
    HostState:
      type: object
      required: [alive, datacenter, version]
      properties:
        alive: {type: boolean, description: False if the lease has expired and was not renewed.}
        datacenter: {type: string}
        dns_domain: {type: string, description: The option dns.domain of the server.}
        version: {type: integer, format: int64, description: Changes with the records of the host.}
        records: {$ref: "#/components/schemas/HostRecords"}
        removed: {type: array, items: {type: string}, description: The ids of the instances that were removed when this agent took over the node.}
    HostRecords:
      type: object
      description: A fingerprint of each record by its id. It is missing if the request has the same version.
      required: [instances, checks]
      properties:
        instances: {type: object, additionalProperties: {type: string}}
        checks: {type: object, additionalProperties: {type: string}}
    HostChange:
      type: object
      description: It has exactly one of `instance`, `check`, `remove_instance` and `remove_check`.
      additionalProperties: false
      required: [id]
      properties:
        id: {type: string, description: The UUID of the host's node.}
        instance: {type: object, description: A stored record in protobuf's JSON form. Its checks are passive.}
        check: {type: object, description: The same for a check of the node.}
        keep_tags: {type: boolean, description: The instance keeps the tags that it has in the registry.}
        remove_instance: {type: string}
        failed: {type: boolean, description: The removed instance was critical for too long. It counts as expired.}
        remove_check: {type: string}
    PolicyDefinition:
      type: object
      additionalProperties: false
      description: It has exactly one of `rules` and `consul_rules`.
      properties:
        description: {type: string}
        consul_rules: {type: string, description: "The text of a policy of Consul, in HCL or JSON."}
        rules: {$ref: "#/components/schemas/Rules"}
    Policy:
      type: object
      required: [name, rules, modify_index]
      properties:
        name: {type: string}
        description: {type: string}
        rules: {$ref: "#/components/schemas/Rules"}
        built_in: {type: boolean}
        warnings: {type: array, items: {type: string}, description: The `consul_rules` that allow less than in Consul.}
        modify_index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
    PolicyList:
      type: object
      required: [policies]
      properties:
        policies: {type: array, items: {$ref: "#/components/schemas/Policy"}}
    NewToken:
      type: object
      description: The default `id` is random. Without `expires_in` the token does not expire.
      additionalProperties: false
      properties:
        id: {$ref: "#/components/schemas/Name"}
        name: {type: string, description: "Who uses the token, without a slash. The default is the id. It cannot be changed."}
        description: {type: string}
        policies: {type: array, items: {type: string}}
        expires_in: {$ref: "#/components/schemas/Duration"}
        secret_sha256: {type: string, description: "The SHA-256 of an existing secret, in hexadecimal. The response then has no secret."}
    TokenUpdate:
      type: object
      additionalProperties: false
      required: [policies]
      properties:
        description: {type: string}
        policies: {type: array, items: {type: string}}
    Token:
      type: object
      required: [id, name, policies, create_index, modify_index]
      properties:
        id: {type: string}
        name: {type: string, description: The author of the token's changes and the owner of its sessions. Tokens may share it.}
        secret: {type: string, description: Only in the response that creates it. The cluster stores only its hash.}
        description: {type: string}
        policies: {type: array, items: {type: string}}
        expires_in: {$ref: "#/components/schemas/Duration"}
        create_index: {$ref: "#/components/schemas/Index"}
        modify_index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
        rules:
          type: object
          description: The rules by policy. Only `GET /acl/self` has them.
          additionalProperties: {$ref: "#/components/schemas/Rules"}
    TokenList:
      type: object
      required: [tokens]
      properties:
        tokens: {type: array, items: {$ref: "#/components/schemas/Token"}}
    Login:
      type: object
      additionalProperties: false
      required: [rule, jwt]
      properties:
        rule: {$ref: "#/components/schemas/Name"}
        jwt: {type: string, maxLength: 16384}
    LoginRuleDefinition:
      type: object
      description: "`keys` excludes `ca`. The `lifetime` of a token is 1 s to 24 h, and by default 1 h."
      additionalProperties: false
      required: [issuer, audience, claims, policies]
      properties:
        issuer: {type: string, description: "The claim `iss`. Without `keys`, an HTTPS URL for OpenID Connect discovery."}
        keys: {type: string, description: "The issuer's public keys, as a JSON Web Key Set or in PEM."}
        ca: {type: string, description: "The certificate authorities for discovery, in PEM."}
        audience: {type: string, description: "A value of the claim `aud`."}
        claims:
          type: object
          description: >-
            The exact values of further claims. A name that begins with a slash is a JSON pointer.
            A claim that is a list matches if it contains the value.
            For a shared issuer such as GitHub, one claim must name an owner or a repository.
          minProperties: 1
          additionalProperties: {type: string}
        name_claim: {type: string, description: "The claim whose value gives a token the name RULE/VALUE. The default is `sub`."}
        denied_names:
          type: array
          description: The names that get no token, each as RULE/VALUE. A change of only this list revokes only the added names.
          maxItems: 100
          items: {type: string}
        policies: {type: array, minItems: 1, items: {type: string}}
        lifetime: {$ref: "#/components/schemas/Duration"}
    LoginRule:
      type: object
      required: [name, issuer, audience, claims, name_claim, policies, lifetime, modify_index]
      properties:
        name: {type: string}
        issuer: {type: string}
        keys: {type: string}
        ca: {type: string}
        audience: {type: string}
        claims: {type: object, additionalProperties: {type: string}}
        name_claim: {type: string}
        denied_names: {type: array, items: {type: string}}
        policies: {type: array, items: {type: string}}
        lifetime: {$ref: "#/components/schemas/Duration"}
        modify_index: {$ref: "#/components/schemas/Index"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        author: {$ref: "#/components/schemas/Author"}
    LoginRuleList:
      type: object
      required: [rules]
      properties:
        rules: {type: array, items: {$ref: "#/components/schemas/LoginRule"}}
    AclDeleted:
      type: object
      required: [message, id]
      properties:
        message: {type: string}
        id: {type: string}
    PermissionQuery:
      type: object
      description: |
        Keys, services, events, agents, nodes, node_sessions and hosts have names. So a query has exactly one of `name`,
        `resource=sessions`, `resource=checks`, `resource=cluster`, `resource=data` and `resource=acl`.
      additionalProperties: false
      required: [resource, level]
      properties:
        token: {type: string, description: "The id of another token. This needs `acl: read`."}
        resource: {type: string, enum: [keys, services, events, agents, nodes, node_sessions, hosts, sessions, checks, cluster, data, acl]}
        name: {type: string, minLength: 1}
        level: {$ref: "#/components/schemas/Level"}
    Decision:
      type: object
      required: [allowed, because]
      properties:
        allowed: {type: boolean}
        because: {type: string, description: The rule that decides.}

    # Maintenance and health
    DiskUsage:
      type: object
      description: Bytes on disk, by part.
      required: [sst, vlog, mem, history, raft, snapshots, backups]
      properties:
        sst: {type: integer, format: int64}
        vlog: {type: integer, format: int64}
        mem: {type: integer, format: int64}
        history: {type: integer, format: int64}
        raft: {type: integer, format: int64}
        snapshots: {type: integer, format: int64}
        backups: {type: integer, format: int64}
    LogLevel:
      type: object
      required: [level]
      properties:
        level: {type: string, enum: [trace, debug, info, warn, error]}
    CompactRequest:
      description: "`prefix` needs `drop_history`. A drop needs `write` on all keys with its prefix."
      type: object
      additionalProperties: false
      properties:
        drop_history: {type: boolean, description: Also drop the history of every member.}
        prefix: {type: string, description: Drop only the history of the keys with this prefix.}
    Maintenance:
      type: object
      required: [message, before, reclaimed_bytes, duration_ms]
      properties:
        message: {type: string}
        before: {$ref: "#/components/schemas/DiskUsage"}
        after: {$ref: "#/components/schemas/DiskUsage"}
        reclaimed_bytes: {type: integer, format: int64}
        duration_ms: {type: integer, format: int64}
        snapshot_postponed: {type: boolean, description: "Set if no snapshot fits on the disk, so the Raft log keeps the old values."}
        hint: {type: string, description: "Advice if the history takes much of the remaining space, or if the removal of old values is delayed."}
        dropped: {$ref: "#/components/schemas/DroppedHistory"}
    DroppedHistory:
      type: object
      description: What a drop has removed from the history of this node.
      required: [changes, message]
      properties:
        changes: {type: integer, format: int64, description: The number of writes and deletions of keys.}
        at_least: {type: boolean, description: Set if the node could not count all changes.}
        message: {type: string, description: The result in words.}
    ConfigRequest:
      type: object
      additionalProperties: false
      required: [persistence]
      properties:
        persistence:
          type: object
          additionalProperties: false
          minProperties: 1
          properties:
            enabled: {type: boolean, description: Only true is valid.}
            type: {type: string, enum: [badger]}
    Configured:
      type: object
      required: [message, persistence]
      properties:
        message: {type: string}
        persistence:
          type: object
          required: [enabled, type]
          properties:
            enabled: {type: boolean}
            type: {type: string}
            data_dir: {type: string, description: Only on a node in memory.}
    Synced:
      type: object
      description: A node whose data is already on disk returns only `message`.
      required: [message]
      properties:
        message: {type: string}
        data_dir: {type: string}
        index: {$ref: "#/components/schemas/Index"}
        num_keys: {$ref: "#/components/schemas/Count"}
        num_services: {$ref: "#/components/schemas/Count"}
        duration_ms: {type: integer, format: int64}
    Health:
      type: object
      required: [status, persistence, raft]
      properties:
        status: {type: string, description: "Known values: `healthy`, `degraded`, `unhealthy`."}
        reason: {type: string}
        warnings: {type: array, items: {type: string}, description: "Unsafe or ineffective parts of the configuration, certificates that expire within 14 days, and a disk or a registry that is almost full."}
        persistence: {$ref: "#/components/schemas/PersistenceHealth"}
        raft: {$ref: "#/components/schemas/RaftHealth"}
    PersistenceHealth:
      type: object
      required: [enabled, type, healthy, disk_usage_bytes, disk, num_keys, num_services, registry_bytes, registry_quota_bytes, history]
      properties:
        enabled: {type: boolean}
        type: {type: string, description: "Known values: `badger`, `memory`."}
        healthy: {type: boolean}
        disk_usage_bytes: {type: integer, format: int64, description: The size of the data directory.}
        disk: {$ref: "#/components/schemas/DiskUsage"}
        num_keys: {$ref: "#/components/schemas/Count"}
        num_services: {$ref: "#/components/schemas/Count"}
        registry_bytes: {$ref: "#/components/schemas/Count"}
        registry_quota_bytes: {$ref: "#/components/schemas/Count"}
        history: {$ref: "#/components/schemas/History"}
    History:
      type: object
      description: The past that watches, reads with `at` and increments can reach.
      required: [oldest_index, seconds, quiet_oldest_index, quiet_seconds, shortened, bytes, limit_bytes, retention_seconds,
        fetching, full_backup_index, increment_possible]
      properties:
        oldest_index: {$ref: "#/components/schemas/Index"}
        seconds: {type: integer, format: int64, description: How far back the node has all changes of keys.}
        quiet_oldest_index: {$ref: "#/components/schemas/Index"}
        quiet_seconds: {type: integer, format: int64, description: How far back it has the changes of rarely written keys.}
        shortened: {type: boolean, description: Whether it has lost quiet changes that are younger than the retention.}
        bytes: {type: integer, format: int64}
        limit_bytes: {type: integer, format: int64}
        retention_seconds: {type: integer, format: int64, description: The option `persistence.history_retention`.}
        fetching: {type: boolean, description: Whether the node is copying older changes from other members.}
        full_backup_index: {$ref: "#/components/schemas/Index"}
        increment_possible: {type: boolean, description: Whether the history reaches back to the newest full backup.}
    RaftHealth:
      type: object
      required: [healthy, node_id, state, leader_id, term, commit_index, applied_index, last_contact_ms, failure_tolerance]
      properties:
        healthy: {type: boolean}
        node_id: {type: string}
        state: {$ref: "#/components/schemas/NodeState"}
        leader_id: {type: string}
        term: {$ref: "#/components/schemas/Term"}
        commit_index: {$ref: "#/components/schemas/Index"}
        applied_index: {$ref: "#/components/schemas/Index"}
        last_contact_ms: {type: integer, format: int64}
        failure_tolerance: {$ref: "#/components/schemas/FailureTolerance"}
    Probe:
      type: object
      required: [status]
      properties:
        status: {type: string, description: "Known values: `ready`, `alive`."}
    Welcome:
      type: object
      required: [message, version]
      properties:
        message: {type: string}
        version: {type: string}
