"""Prints what an S3 server answers to the supported actions, through boto3 and MinIO's SDK."""
import io, sys, urllib.request
import boto3, botocore.config, minio
from boto3.s3.transfer import TransferConfig
from botocore.exceptions import ClientError

url, MIB = sys.argv[1], 1 << 20
s3 = boto3.client("s3", endpoint_url=url, config=botocore.config.Config(signature_version="s3v4"))


def show(action, fields="", **arguments):
    try:
        reply = getattr(s3, action)(Bucket="trial", **arguments)
    except ClientError as error:
        return print(action, error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"])
    values = [reply.get(name) for name in fields.split()]
    names = lambda items: [it.get("Key") or it.get("Prefix") or it["PartNumber"] for it in items]
    print(action, *(it.read() if hasattr(it, "read") else names(it) if isinstance(it, list) else it for it in values))
    return reply


show("list_objects_v2")
show("create_bucket")
for key in ["a b+c&é.txt", "dir/1", "dir/2", "top"]:
    tag = show("put_object", "ETag", Key=key, Body=b"0123456789", ContentType="text/plain", Metadata={"job": "7"})["ETag"]
show("get_object", "Body ContentType Metadata", Key="a b+c&é.txt")
show("head_object", "ContentLength ETag", Key="top")
for span in ["2-4", "7-", "-2", "8-99", "10-"]:
    show("get_object", "Body ContentRange", Key="top", Range=f"bytes={span}")
show("get_object", Key="missing")
show("head_object", Key="missing")
show("get_object", Key="top", IfNoneMatch=tag)
show("put_object", Key="top", Body=b"x", IfNoneMatch="*")
show("put_object", Key="top", Body=b"x", IfMatch='"other"')
show("put_object", "ETag", Key="top", Body=b"x", IfMatch=tag)
show("copy_object", Key="copy", CopySource="trial/dir/1")
show("get_object", "Body Metadata", Key="copy")
show("list_objects_v2", "Contents CommonPrefixes", Delimiter="/")
show("list_objects", "Contents", Prefix="dir/", Marker="dir/1")
token = show("list_objects_v2", "Contents IsTruncated", MaxKeys=2)["NextContinuationToken"]
show("list_objects_v2", "Contents IsTruncated", ContinuationToken=token)
show("delete_object", Key="missing")
show("delete_objects", "Deleted", Delete={"Objects": [{"Key": "copy"}, {"Key": "a b+c&é.txt"}]})

upload = {"Key": "big", "UploadId": show("create_multipart_upload", Key="big")["UploadId"]}
tags = [show("upload_part", "ETag", PartNumber=n, Body=body, **upload)["ETag"] for n, body in [(1, b"a" * 5 * MIB), (2, b"b")]]
show("list_parts", "Parts", **upload)
show("list_multipart_uploads", "Uploads", Prefix="big")
parts = lambda tags: {"Parts": [{"PartNumber": n, "ETag": tag} for n, tag in enumerate(tags, 1)]}
show("complete_multipart_upload", MultipartUpload=parts([tags[0], tags[0]]), **upload)
show("complete_multipart_upload", MultipartUpload=parts(tags), **upload)
show("get_object", "Body", Key="big", Range=f"bytes={5 * MIB - 1}-")
upload = {"Key": "gone", "UploadId": show("create_multipart_upload", Key="gone")["UploadId"]}
show("abort_multipart_upload", **upload)
show("upload_part", PartNumber=1, Body=b"a", **upload)
s3.copy({"Bucket": "trial", "Key": "big"}, "trial", "big-copy", Config=TransferConfig(multipart_threshold=MIB, multipart_chunksize=5 * MIB))
show("head_object", "ContentLength", Key="big-copy")

presigned = s3.generate_presigned_url("put_object", {"Bucket": "trial", "Key": "presigned"})
urllib.request.urlopen(urllib.request.Request(presigned, b"signed", {"Content-Type": "text/plain"}, method="PUT"))
other = minio.Minio(endpoint=url.split("//")[1], access_key="rehearsal", secret_key="rehearsal", secure=url.startswith("https"))
names = {"bucket_name": "trial", "object_name": "other"}
other.put_object(**names, data=io.BytesIO(b"c" * 6 * MIB), length=6 * MIB, part_size=5 * MIB)
print(other.stat_object(**names).size, other.get_object(bucket_name="trial", object_name="presigned").read())
print([it.object_name for it in other.list_objects(bucket_name="trial", recursive=True)])
