# Adds tokens, encryption at rest and continuous backup to docker-compose.yml.
# docs/compose.md has the commands that make the files in ./secrets.
x-node: &node
  # Compose mounts a secret with the owner and the mode that it has on the host.
  group_add: ["${SECRETS_GROUP:?set it to the group of the files in ./secrets}"]
  secrets: [admin.token, encryption.key]
  environment:
    KONSUL_ACL_ENABLED: "true"
    KONSUL_ACL_BOOTSTRAP_TOKEN_FILE: /run/secrets/admin.token
    KONSUL_TOKEN_FILE: /run/secrets/admin.token # for commands in the container
    KONSUL_ENCRYPTION_KEY_FILE: /run/secrets/encryption.key
    KONSUL_BACKUP_DESTINATION: ${KONSUL_BACKUP_DESTINATION:?set it to s3://BUCKET/PREFIX}
    # These variables come from the environment or from .env.
    AWS_REGION:
    AWS_ENDPOINT_URL:
    AWS_ENDPOINT_URL_S3:
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:

services:
  konsul1: *node
  konsul2: *node
  konsul3: *node
  konsul4: *node

secrets:
  admin.token: {file: secrets/admin.token}
  encryption.key: {file: secrets/encryption.key}
