"""Prints the token of Amazon's signer for a region and a time such as 20260131T120000Z, with the credentials in the AWS_ variables."""

import sys

from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore.credentials import EnvProvider
from freezegun import freeze_time

region, time = sys.argv[1:]
with freeze_time(time):
    print(MSKAuthTokenProvider.generate_auth_token_from_credentials_provider(region, EnvProvider())[0])
