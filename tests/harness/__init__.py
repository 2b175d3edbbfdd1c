# SPDX-License-Identifier: Apache-2.0
"""The test harness. Importing it cuts the test process and its children off from real cloud services."""

import os

CLOSED_PORT = "http://127.0.0.1:1"
# With these variables, the S3 client cannot reach Amazon S3, STS or an instance metadata service, and reads no
# profile of the user. A test that builds an environment from scratch and uses s3:// must include them.
NO_CLOUD = {
    "AWS_ENDPOINT_URL": CLOSED_PORT,
    "AWS_ENDPOINT_URL_STS": CLOSED_PORT,
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT": CLOSED_PORT,
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}

# This also removes AWS_CONTAINER_CREDENTIALS_*, which alone enable the container credential source.
for _name in [name for name in os.environ if name.startswith(("AWS_", "OTEL_"))]:
    del os.environ[_name]
os.environ.update(NO_CLOUD)
