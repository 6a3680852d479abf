"""Packages that have the same name in conda and on PyPI.

Any other name may mean something unrelated there: conda's `proj` is a C library.
"""

SAME_ON_PYPI = frozenset(
    """
    absl-py accelerate aiohttp albumentations alembic altair anyio arviz astropy attrs
    beautifulsoup4 biopython black bokeh boto3 botocore bottleneck cachetools cartopy catboost
    certifi cffi cftime chardet charset-normalizer click cloudpickle colorama contourpy coverage
    cryptography cvxpy cycler cython dash dask datasets datashader decorator diffusers dill
    distributed django duckdb dvc einops fastapi fastparquet filelock fiona flake8 flask flax folium
    fonttools fsspec gcsfs gensim geopandas geopy gradio grpcio gunicorn h5netcdf h5py hdbscan
    holoviews html5lib httpx huggingface-hub humanize hvplot hydra-core hypothesis idna imageio
    imbalanced-learn importlib-metadata ipykernel ipython ipywidgets isort jax jaxlib jinja2 joblib
    jsonschema jupyter jupyterlab keras kiwisolver librosa lifelines lightgbm lightning llvmlite
    loguru lxml markdown markupsafe matplotlib mlflow mlflow-skinny mpi4py mpmath mypy narwhals
    nbconvert nbformat netcdf4 networkx nltk notebook numba numexpr numpy omegaconf onnx onnxruntime
    openai openpyxl optuna orjson packaging pandas pandera panel papermill paramiko patsy peft
    pillow platformdirs plotly plotnine polars pre-commit prophet protobuf psutil psycopg psycopg2
    pyarrow pycparser pydantic pygments pylint pymc pymongo pymysql pyodbc pyparsing pyproj pyspark
    pytest pytest-cov python-dateutil python-dotenv pytorch-lightning pytz pyyaml pyzmq rasterio
    regex requests rich rioxarray ruff s3fs safetensors scikit-image scikit-learn scikit-optimize
    scipy seaborn sentence-transformers sentencepiece setuptools shap shapely six skl2onnx skops
    sktime spacy sphinx sqlalchemy statsmodels streamlit sympy tabulate tenacity tensorboard
    tensorflow threadpoolctl tifffile tiktoken timm tokenizers toml tomli toolz torchaudio
    torchmetrics torchvision tornado tqdm transformers typer typing-extensions umap-learn urllib3
    uvicorn wandb wheel wordcloud xarray xgboost xlrd xlsxwriter zarr zstandard
    """.split()
)
